/** The URL holds the view, its search and its filters, so that a link or a reload shows the same. */
import { useEffect, useLayoutEffect, useState } from "preact/hooks";

export function go(href: string): void {
  history.pushState(null, "", href);
  dispatchEvent(new PopStateEvent("popstate"));
}

/** This view with other parameters. An empty value removes one. Every change returns to the first page of a list. */
export function hrefWith(values: Readonly<Record<string, string>>): string {
  const query = new URLSearchParams(location.search);
  for (const [name, value] of Object.entries({ page: "", ...values }))
    if (value === "") query.delete(name);
    else query.set(name, value);
  return query.size === 0 ? location.pathname : `${location.pathname}?${query}`;
}

export function parameter(name: string): string {
  return new URLSearchParams(location.search).get(name) ?? "";
}

/** Adds no entry to the browser's history. */
export function setParameter(name: string, value: string): void {
  history.replaceState(null, "", hrefWith({ [name]: value }));
  dispatchEvent(new PopStateEvent("popstate"));
}

/** Renders again after every change of the URL, and follows the page's own links without a reload. */
export function useLocation(): string {
  const [href, setHref] = useState(location.href);
  useLayoutEffect(() => {
    const end = new AbortController();
    const onClick = (event: MouseEvent): void => {
      const target = (event.target as Element).closest("a")?.getAttribute("href");
      if (!target?.startsWith("/") || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
      event.preventDefault();
      go(target);
    };
    addEventListener("popstate", () => setHref(location.href), { signal: end.signal });
    addEventListener("click", onClick, { signal: end.signal });
    return () => end.abort();
  }, []);
  return href;
}

export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${title} · baton`;
  }, [title]);
}
