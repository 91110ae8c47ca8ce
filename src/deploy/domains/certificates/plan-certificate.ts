/** Decides the next step for the certificate of one domain, and how long to wait after a failure. Pure. */
import type { CertificateRecord, Failure, StoredCertificate, StoredSettings } from './stored.ts';

export const minuteMs = 60_000;
export const dayMs = 86_400_000;

/** The local CA signs the names below these, and no others. */
export const localSuffixes = ['localhost', 'test', 'internal'];
/** No public CA signs these (RFC 2606, 6762, 8375), so the default CA and public DNS are not asked. */
const reservedSuffixes = ['example', 'example.com', 'example.net', 'example.org', 'invalid', 'local', 'home.arpa'];

const isBelow = (domain: string, suffixes: string[]): boolean =>
  suffixes.some((one) => `.${domain}`.endsWith(`.${one}`));
export const isLocalName = (domain: string): boolean => isBelow(domain, localSuffixes);

/** Returns null if no CA may be asked for this domain. */
export function directoryFor(domain: string, settings: StoredSettings, defaultDirectory: string | null): string | null {
  return settings.directory ?? (isBelow(domain, reservedSuffixes) ? null : defaultDirectory);
}

export interface CertificateInput {
  record: CertificateRecord;
  isWanted: boolean;
  /** No host can share the key of the stored certificate. */
  isLost: boolean;
  settings: StoredSettings;
  directory: string | null;
  /** The ids of the voters' keys, if they exist. */
  account: string | undefined;
  localCa: string | undefined;
  nowMs: number;
}

export type Step =
  /** Needs nothing but the store. Null deletes the record. */
  | { do: 'store'; record: CertificateRecord | null }
  | { do: 'sign-local' }
  | { do: 'prepare-order' | 'create-order' | 'advance-order' | 'ask-renewal'; directory: string };

/** Longer than the week in which Let's Encrypt counts the certificates of a name. */
const unusedKeptMs = 8 * dayMs;
/** Let's Encrypt allows five in a week. The last one is left to the operator. */
export const obtainedMax = 4;

/** Returns null if nothing is due. */
export function planCertificate(input: CertificateInput): Step | null {
  const { record, isWanted, directory, nowMs } = input;
  const { certificate, order, challenge, failure } = record;
  const store = (changes: Partial<CertificateRecord>): Step => ({ do: 'store', record: { ...record, ...changes } });
  const fail = (seen: string, next: string): Step | null =>
    failure?.seen === seen ? null : store({ failure: failureAfter(input, { seen, next }), challenge: undefined });

  if (!isWanted) return planUnused(record, nowMs);
  if (record.unusedSinceMs !== undefined) return store({ unusedSinceMs: undefined });
  if (certificate?.source === 'own') {
    if (input.isLost) return fail('no host can share the key of the certificate', importAgain(record.domain));
    return failure === undefined ? null : store({ failure: undefined });
  }

  const isLocal = isLocalName(record.domain);
  const need = needOf(input, isLocal ? input.localCa : directory);
  if (order !== undefined && (order.directory !== directory || order.account !== input.account))
    return store({ order: undefined });
  if (order === undefined && need === null) {
    if (challenge !== undefined || failure !== undefined) return store({ challenge: undefined, failure: undefined });
    const isAskDue = directory !== null && certificate?.askAtMs !== undefined && certificate.askAtMs <= nowMs;
    return isAskDue ? { do: 'ask-renewal', directory } : null;
  }
  if (order === undefined && need === 'automatic' && isTooOften(input))
    return fail(`the certificate was replaced ${obtainedMax} times in a short time`, checkAndRenew(record.domain));
  if (isLocal) return mustWait(input) ? null : { do: 'sign-local' };
  if (directory === null) return fail(noCa, `use a name under .localhost or .test, or ${chooseCa}`);
  if (mustWait(input)) return null;
  if (input.account !== undefined && challenge !== input.account) return store({ challenge: input.account });
  if (order === undefined) return { do: 'prepare-order', directory };
  return { do: order.url === undefined ? 'create-order' : 'advance-order', directory };
}

const noCa = 'no CA is set, and the default one is used only on installed hosts and for public names';
const chooseCa = 'run `claudecluster domains settings --directory URL` or `claudecluster domains import`';
export const importAgain = (domain: string): string => `claudecluster domains import ${domain} --cert FILE --key FILE`;
const checkAndRenew = (domain: string): string =>
  `check the clock of the leader and the hosts of the service, then run: claudecluster domains renew ${domain}`;

/** An open order is kept, because the CA may have signed already. */
function planUnused(record: CertificateRecord, nowMs: number): Step | null {
  const { certificate, unusedSinceMs } = record;
  if (unusedSinceMs === undefined)
    return { do: 'store', record: { ...record, unusedSinceMs: nowMs, challenge: undefined } };
  const keptFromMs = certificate?.source === 'own' ? Math.max(unusedSinceMs, certificate.untilMs) : unusedSinceMs;
  return nowMs - keptFromMs >= unusedKeptMs ? { do: 'store', record: null } : null;
}

/** Whether a new certificate is needed, and whether an operator has caused that. */
function needOf({ record, isLost, nowMs }: CertificateInput, authority: string | null | undefined) {
  const { certificate } = record;
  if (certificate === undefined || record.renew) return 'requested';
  if (authority !== null && certificate.authority !== authority) return 'requested';
  return isLost || nowMs >= certificate.renewAtMs ? 'automatic' : null;
}

/** A wrong clock, a faulty CA or a host that keeps losing keys must not use up the CA's weekly limit. */
function isTooOften({ record: { certificate, obtainedMs }, nowMs }: CertificateInput): boolean {
  const firstMs = obtainedMs.at(-obtainedMax);
  if (certificate === undefined || firstMs === undefined || firstMs > nowMs) return false;
  const lifeMs = certificate.untilMs - certificate.fromMs;
  return nowMs - firstMs < (certificate.source === 'local' ? minuteMs : Math.min(7 * dayMs, lifeMs));
}

function mustWait({ record: { failure }, settings, directory, nowMs }: CertificateInput): boolean {
  // A failure in the future is from a clock that was wrong.
  if (failure === undefined || nowMs >= failure.retryAtMs || failure.atMs > nowMs + 5 * minuteMs) return false;
  return failure.settings === settings.revision || failure.heldBy === directory;
}

export const isRenewal = ({ record: { certificate }, nowMs }: CertificateInput): boolean =>
  certificate !== undefined && certificate.untilMs > nowMs;

/**
 * Whether to order although the check has failed. The check only saves failed validations, so it never delays a renewal.
 * Other such orders are an hour apart at first, which is the fifth failure that Let's Encrypt allows. They slow down to
 * one a day, because it pauses an account that keeps failing.
 */
export function overrulesCheck(input: CertificateInput, isCertain: boolean): boolean {
  const { certificate, overrule, overruled, failure } = input.record;
  if (overrule || isRenewal(input)) return true;
  if (isCertain && certificate === undefined) return false;
  if (overruled === undefined || overruled.atMs > input.nowMs + 5 * minuteMs) return true;
  const failingMs = overruled.atMs - (failure?.sinceMs ?? overruled.atMs);
  return input.nowMs - overruled.atMs >= Math.min(Math.max(failingMs, 60 * minuteMs), dayMs);
}

export interface Problem {
  seen: string;
  next: string;
  /** The CA has refused the order, which may count against its limits. */
  isRefusal?: boolean;
  /** From the CA. */
  retryAfterMs?: number | null;
}

/** At most four refusals fall into one hour. Let's Encrypt allows five failed validations. */
const refusalWaitsMs = [2, 8, 20, 40, 60, 120, 180].map((minutes) => minutes * minuteMs);

export function failureAfter({ record, settings, directory, nowMs }: CertificateInput, problem: Problem): Failure {
  const { seen, next, isRefusal = false, retryAfterMs } = problem;
  const sinceMs = Math.min(record.failure?.sinceMs ?? nowMs, nowMs);
  const refusals = (record.failure?.refusals ?? 0) + Number(isRefusal);
  const ownMs = isRefusal
    ? (refusalWaitsMs[Math.min(refusals, refusalWaitsMs.length) - 1] ?? 0)
    : Math.min(Math.max((nowMs - sinceMs) / 5, 2_000), 5 * minuteMs);
  const retryAtMs = nowMs + Math.round(Math.max(ownMs, Math.min(retryAfterMs ?? 0, 7 * dayMs)));
  const heldBy = retryAfterMs && directory !== null ? directory : undefined;
  const texts = { seen: seen.slice(0, 1_000), next };
  return { ...texts, sinceMs, atMs: nowMs, retryAtMs, refusals, settings: settings.revision, heldBy };
}

/**
 * Returns a moment in the CA's window, the same one each time, or else the end of the second third of the lifetime. No
 * window delays a renewal into the last tenth.
 */
export function renewalTime(
  { id, fromMs, untilMs }: Pick<StoredCertificate, 'id' | 'fromMs' | 'untilMs'>,
  window: { startMs: number; endMs: number } | null,
): number {
  const lifeMs = untilMs - fromMs;
  if (window === null) return Math.round(untilMs - lifeMs / 3);
  const share = Number.parseInt(id.slice(0, 4), 16) / 0x10000;
  return Math.round(Math.min(window.startMs + share * (window.endMs - window.startMs), untilMs - lifeMs / 10));
}
