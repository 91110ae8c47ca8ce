/** Opens a person's session with the page of a voter: a certificate of his name, for a day's work, which may do no more than the page. */
import { ClusterError } from '../../errors.ts';
import { issueCert } from '../../grpc/ca.ts';
import { readIssuingCas } from '../../grpc/issuing.ts';
import type { Opener, SessionAnswer, SessionRequest } from '../../members/page-session.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { isSession, noteIssued } from './revoke.ts';

/** Lifetime of a page session. */
const days = 8 / 24;

export interface PageSessionDeps {
  store: Store;
  clock: Clock;
  logger: Logger;
  /** data/ of this voter. */
  data: string;
}

/**
 * Issues a certificate in the user's name that allows only what the page does. Throws ClusterError 'denied', 'usage',
 * 'unavailable'.
 */
export async function openPageSession(
  { store, clock, logger, data }: PageSessionDeps,
  { csr }: SessionRequest,
  { role, name, fingerprint }: Opener,
): Promise<SessionAnswer> {
  if (await isSession(store, fingerprint)) {
    const next = 'use the certificate that opened this session';
    throw new ClusterError('denied', 'a session cannot open another session', { next });
  }
  // The page only controls running updates: a stolen cookie cannot run commands, upload a release or start an update.
  const least = role === 'viewer' ? 'viewer' : 'deployer';
  const { certPem } = await issueCert(readIssuingCas(data).nodes, { role: least, name, days, csr, forPage: true });
  await noteIssued(store, clock, name, certPem, { of: fingerprint });
  logger.info({ name, role: least }, 'page session opened');
  return { certificate: certPem };
}
