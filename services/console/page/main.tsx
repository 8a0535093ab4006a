/** Entry point of the page: the frame around the views, and the table of their paths. */

import { type JSX, render } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { Session } from "../model/tables.ts";
import { ClusterContext, useCluster, useFollowedCluster } from "./cluster.ts";
import { DialogHost } from "./dialogs/dialog.tsx";
import { useLocation } from "./location.ts";
import { Empty, Heading, Loading } from "./parts/layout.tsx";
import { LinkBanner, LinkState } from "./parts/link-state.tsx";
import { signIn } from "./server.ts";
import { AddressView } from "./views/address.tsx";
import { AddressesView } from "./views/addresses.tsx";
import { AuditView } from "./views/audit.tsx";
import { ClusterView } from "./views/cluster.tsx";
import { HistoryView, MoveHistoryView } from "./views/history.tsx";
import { InstanceView } from "./views/instance.tsx";
import { MoveView } from "./views/move.tsx";
import { Overview } from "./views/overview.tsx";
import { RemapView } from "./views/remap.tsx";

interface Route {
  readonly path: RegExp;
  /** The entry of the navigation under which it belongs. */
  readonly section: string;
  /** Present for the view that the entry opens. */
  readonly href?: string;
  readonly View: (props: { readonly name: string }) => JSX.Element;
}

const entry = (section: string, href: string, View: Route["View"]): Route => ({
  path: new RegExp(`^${href}$`),
  section,
  href,
  View,
});

const sharedRoutes: readonly Route[] = [
  entry("Overview", "/", Overview),
  { path: /^\/instances\/([\w.:-]+)$/, section: "Overview", View: InstanceView },
  entry("Addresses", "/addresses", AddressesView),
  { path: /^\/addresses\/([\da-f.:]+)$/, section: "Addresses", View: AddressView },
];

const routesOf: Readonly<Record<Session["source"], readonly Route[]>> = {
  cluster: [
    ...sharedRoutes,
    entry("History", "/remaps", HistoryView),
    { path: /^\/remaps\/([\w-]{1,128})$/, section: "History", View: RemapView },
    entry("Audit", "/audit", AuditView),
    entry("Cluster", "/cluster", ClusterView),
  ],
  pair: [
    ...sharedRoutes,
    entry("History", "/moves", MoveHistoryView),
    { path: /^\/moves\/([\w.:-]+)$/, section: "History", View: MoveView },
  ],
};

function App(): JSX.Element {
  useLocation();
  const cluster = useFollowedCluster();
  const { pathname } = location;
  const routes = cluster.notes.session === undefined ? [] : routesOf[cluster.source];
  const route = routes.find(({ path }) => path.test(pathname));
  const main = useRef<HTMLElement>(null);
  const shown = useRef(pathname);
  useEffect(() => {
    if (shown.current === pathname) return;
    shown.current = pathname;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [pathname]);
  return (
    <ClusterContext.Provider value={cluster}>
      <header class="top">
        <a class="skip" href="#main">
          Skip to the content
        </a>
        <a class="brand" href="/">
          <img src="/icon.svg" alt="" width="24" height="24" />
          baton
        </a>
        {cluster.stream !== "denied" && (
          <nav aria-label="Views">
            {routes
              .filter(({ href }) => href)
              .map(({ section: name, href = "/" }) => (
                <a key={name} href={href} aria-current={route?.section === name ? "page" : undefined}>
                  {name}
                </a>
              ))}
          </nav>
        )}
        {cluster.stream !== "denied" && <LinkState />}
      </header>
      <main id="main" ref={main} tabIndex={-1} class={cluster.isLive ? "" : "stale"}>
        <Content key={pathname} route={route} />
      </main>
    </ClusterContext.Provider>
  );
}

function Content({ route }: { readonly route: Route | undefined }): JSX.Element {
  const { stream, notes } = useCluster();
  if (stream === "denied")
    return (
      <>
        <Heading title="This page needs a token" />
        <Empty>
          Open the whole URL that <code>baton console</code> has printed. Each start prints a new one.
        </Empty>
      </>
    );
  if (route === undefined && notes.session !== undefined)
    return (
      <>
        <Heading title="There is no such page" />
        <Empty>
          Go to the <a href="/">overview</a>.
        </Empty>
      </>
    );
  return (
    <DialogHost>
      <LinkBanner />
      {notes.isLoaded && route ? (
        <route.View name={route.path.exec(location.pathname)?.[1] ?? ""} />
      ) : (
        <Loading what="the state" />
      )}
    </DialogHost>
  );
}

// A new URL with a token may be pasted into a tab that shows the page already.
addEventListener("hashchange", () => void signIn());
await signIn().catch(() => undefined);
render(<App />, document.body);
