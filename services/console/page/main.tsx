/** Entry point of the page: the frame around the views, and the table of their paths. */
import { type JSX, render } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { ClusterContext, useCluster, useFollowedCluster } from "./cluster.ts";
import { DialogHost } from "./dialogs/dialog.tsx";
import { useLocation } from "./location.ts";
import { Empty, Heading, Loading } from "./parts/layout.tsx";
import { LinkBanner, LinkState } from "./parts/link-state.tsx";
import { signIn } from "./server.ts";
import { AddressView } from "./views/address.tsx";
import { AuditView } from "./views/audit.tsx";
import { ClusterView } from "./views/cluster.tsx";
import { HistoryView } from "./views/history.tsx";
import { InstanceView } from "./views/instance.tsx";
import { Overview } from "./views/overview.tsx";
import { RemapView } from "./views/remap.tsx";

interface Route {
  readonly path: RegExp;
  /** The entry of the navigation under which it belongs. */
  readonly section: keyof typeof sections;
  readonly View: (props: { readonly name: string }) => JSX.Element;
}

const sections = { Overview: "/", History: "/remaps", Audit: "/audit", Cluster: "/cluster" } as const;

const routes: readonly Route[] = [
  { path: /^\/$/, section: "Overview", View: Overview },
  { path: /^\/instances\/([\w.-]+)$/, section: "Overview", View: InstanceView },
  { path: /^\/addresses\/([\da-f.:]+)$/, section: "Overview", View: AddressView },
  { path: /^\/remaps$/, section: "History", View: HistoryView },
  { path: /^\/remaps\/([\w-]{1,128})$/, section: "History", View: RemapView },
  { path: /^\/audit$/, section: "Audit", View: AuditView },
  { path: /^\/cluster$/, section: "Cluster", View: ClusterView },
];

function App(): JSX.Element {
  useLocation();
  const cluster = useFollowedCluster();
  const { pathname } = location;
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
            {Object.entries(sections).map(([name, href]) => (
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
  if (route === undefined)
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
      {notes.isLoaded ? (
        <route.View name={route.path.exec(location.pathname)?.[1] ?? ""} />
      ) : (
        <Loading what="the cluster" />
      )}
    </DialogHost>
  );
}

// A new URL with a token may be pasted into a tab that shows the page already.
addEventListener("hashchange", () => void signIn());
await signIn().catch(() => undefined);
render(<App />, document.body);
