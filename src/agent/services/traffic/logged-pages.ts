/** Keeps facts about the pages of the access log in bounded memory. */
import type { RequestEntry } from '../../../services/service-host.ts';

const pagesMax = 500;

/** Such as v2, oauth2 or 2fa. */
const wordWithDigit = /^(v\d{1,2}|(?=.{3,12}$)[a-z]*\d[a-z]*)$/;
/** A token may lack digits, but a name of that length is not written in mixed case. */
const addressOrToken = /@|%40|^(?=.*[A-Z].*[A-Z].*[A-Z].*[A-Z])(?=.*[a-z]).{16}/;

function patternOf(part: string): string {
  if (addressOrToken.test(part)) return ':id';
  if (!/\d/.test(part) || !/\d/.test(part.replace(/%[\da-f]{2}/gi, '')) || wordWithDigit.test(part)) return part;
  return `:id${/\.[a-z]{1,5}\d?$/.exec(part)?.[0] ?? ''}`;
}

/**
 * /orders/17 and /orders/18 are the page "GET /orders/:id". The copy lets go of the batch of the log that the path is a
 * slice of.
 */
export const pageOf = ({ method, path }: Pick<RequestEntry, 'method' | 'path'>): string =>
  [method, path.slice(0, 120).split('/').map(patternOf).join('/').slice(0, 80)].join(' ');

/** A full map forgets the page that was remembered least recently, so a crawler does not displace the popular ones. */
export function remember<T>(pages: Map<string, T>, page: string, value: T): void {
  pages.delete(page);
  pages.set(page, value);
  if (pages.size > pagesMax) pages.delete(pages.keys().next().value ?? '');
}
