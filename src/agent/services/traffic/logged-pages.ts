/** Keeps facts about the pages of the access log in bounded memory. */
import type { RequestEntry } from '../../../services/service-host.ts';

const pagesMax = 500;

/** /orders/17 and /orders/18 are one page. The copy lets go of the batch of the log that the path is a slice of. */
export const pageOf = ({ method, path }: RequestEntry): string =>
  [method, ...path.slice(0, 80).split('/')].map((part) => (/^[a-z_-]*\d[\w-]*$/i.test(part) ? '#' : part)).join('/');

/** A full map forgets the page that was remembered least recently, so a crawler does not displace the popular ones. */
export function remember<T>(pages: Map<string, T>, page: string, value: T): void {
  pages.delete(page);
  pages.set(page, value);
  if (pages.size > pagesMax) pages.delete(pages.keys().next().value ?? '');
}
