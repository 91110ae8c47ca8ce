/**
 * The page's script. It takes over the server-rendered page, applies live updates, runs countdowns, and shows local
 * times.
 */
import { type ComponentType, Fragment, h, render } from 'preact';
import { draw, type Tree, type TreeElement } from '../../../client/render/tree.ts';
import { livePath } from '../live-path.ts';
import { CountDown, LocalTime, Url } from './components.ts';
import { Plot } from './plot.ts';

/** The reconnect delay. While a voter restarts its proxy returns an error, after which the browser does not retry. */
const reconnectMs = 3_000;
const staleMs = 15_000;

const find = <Kind extends HTMLElement>(id: string): Kind | null => document.getElementById(id) as Kind | null;

function componentFor({ tag, attributes = {} }: TreeElement): ComponentType<Record<string, unknown>> | null {
  if (tag === 'time') return LocalTime;
  if ('data-left' in attributes) return CountDown;
  if ('data-url' in attributes) return Url;
  return 'data-plot' in attributes ? Plot : null;
}

/** Keeps unchanged elements, and with them the user's selection, focus and click target. */
const show = (part: Element, tree: Tree): void => render(h(Fragment, null, draw(tree, componentFor)), part);

const treeFromDom = (node: Node): Tree => {
  if (!(node instanceof Element)) return node.textContent;
  const attributes = Object.fromEntries([...node.attributes].map(({ name, value }) => [name, value]));
  return { tag: node.localName, attributes, children: [...node.childNodes].map(treeFromDom) };
};

/** `claudecluster ui` puts the login code in the URL fragment, which the browser never sends. */
function logIn(): void {
  const form = find<HTMLFormElement>('login');
  const code = find<HTMLInputElement>('code');
  if (form === null || code === null || location.hash === '') return;
  code.value = location.hash.slice(1);
  history.replaceState(null, '', '/');
  form.submit();
}

function follow(stale: HTMLElement): void {
  let receivedMs = performance.now();
  setInterval(() => {
    stale.hidden = performance.now() - receivedMs < staleMs;
  }, 1_000);
  let current: EventSource | undefined;
  const listen = (): void => {
    current?.close();
    // Nobody looks at a hidden tab, so it costs the cluster nothing.
    if (document.hidden) return;
    const live = new EventSource(`${livePath}${location.pathname}`);
    current = live;
    live.onerror = () => void (live.readyState === EventSource.CLOSED && setTimeout(listen, reconnectMs));
    live.onmessage = () => {
      receivedMs = performance.now();
    };
    live.addEventListener('part', ({ data }) => {
      receivedMs = performance.now();
      const { id, tree } = JSON.parse(data) as { id: string; tree: Tree };
      const part = find(id);
      if (part !== null) show(part, tree);
      // A page that was loaded during an outage lacks its sections.
      if (id === 'outage' && tree === null && find('waiting') !== null) location.reload();
    });
    live.addEventListener('over', () => {
      live.close();
      // The reload is delayed, because voters of two releases may share one address.
      setTimeout(() => location.reload(), reconnectMs);
    });
  };
  document.addEventListener('visibilitychange', () => {
    receivedMs = performance.now();
    listen();
  });
  listen();
}

for (const part of document.querySelectorAll('section')) show(part, [...part.childNodes].map(treeFromDom));
document.addEventListener('submit', (event) => {
  const ask = event.submitter?.dataset.ask;
  if (ask !== undefined && !confirm(ask)) event.preventDefault();
});
logIn();
// A link that differs only in its fragment loads no page.
window.addEventListener('hashchange', logIn);
const stale = find('stale');
if (stale !== null) follow(stale);
