/** The imitation of the Kubernetes API, in the router's namespace. */
import { FakeApi } from "../../support/kubernetes-api.ts";
import { serveCalls } from "../kernel/actor.ts";

const api = await FakeApi.start("10.0.1.1");
const calls = {
  access: () => ({ server: api.server, accountDirectory: api.accountDirectory }),
  put: (path: string, patch?: object) => api.put(path, patch),
  list: (collection: string) => api.list(collection),
  setDown: (isDown: boolean) => api.setDown(isDown),
  writes: () => api.requests.filter(({ method }) => method !== "GET").length,
  close: () => api[Symbol.dispose](),
};
export type ApiCalls = typeof calls;
serveCalls(calls);
