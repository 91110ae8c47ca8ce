/** The cookie that admits a browser after its login, which leaves `Authorization` to the application. gate.ts applies it. */
import { createHmac, hkdfSync } from 'node:crypto';
import type { OpenedSecret } from '../../services/secrets/seal.ts';

const name = '__Host-claudecluster-access';
/** Browsers keep no cookie for more than 400 days. */
const attributes = `Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age=${400 * 86_400}`;
const isSent = `{ req.fhdr(cookie) -m sub ${name}= }`;

/**
 * Returns the cookie's value, as 64 hex digits. The secret's data key is random, equal on all hosts, and new with each
 * password. The application knows the password but not that key, and a cookie does not help to guess the password.
 */
export function cookieOf({ value, dataKey }: OpenedSecret): string {
  const key = Buffer.from(hkdfSync('sha256', dataKey, '', 'claudecluster login cookie v1', 32));
  return createHmac('sha256', key).update(value).digest('hex');
}

/** Sets txn.cookie to the value that admits, if the site has one. */
export const findCookie =
  'http-request set-var(txn.cookie) var(txn.gate),field(3,/) if { var(txn.gate),field(3,/) -m len 64 }';

/** `req.cook` would miss it behind a cookie that has an unbalanced quote. */
export const hasValidCookie = `${isSent} { 'req.fhdr(cookie),regsub(^.*${name}=,),field(1,;),secure_memcmp(txn.cookie)' -m bool }`;

export const setCookie = (condition: string): string =>
  `http-after-response add-header set-cookie '${name}=%[var(txn.cookie)]; ${attributes}' if { var(txn.cookie) -m found } ${condition}`;

/** The other cookies stay as they are. */
export const removeCookie = (condition: string): string[] => [
  `http-request set-var(req.has_cookie) bool(1) if ${isSent}${condition}`,
  ...[
    `replace-header cookie '^(.*); *${name}=[^;]*(.*)' '\\1\\2' if`,
    `replace-header cookie '^${name}=[^;]*;? *(.*)' '\\1' if`,
    'del-header cookie if !{ req.fhdr(cookie) -m len 1: }',
  ].map((rule) => `http-request ${rule} { var(req.has_cookie) -m found }`),
];
