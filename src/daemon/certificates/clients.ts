/** Issues the certificates that a user or program obtains with an existing one: page sessions and renewals. */

import { issueCert } from '../../api/ca.ts';
import type { Role } from '../../api/identity.ts';
import { readIssuingCas } from '../../api/trust.ts';
import type { SessionAnswer, SessionOwner, SessionRequest } from '../../cluster/members/client-requests.ts';
import { ClusterError } from '../../errors.ts';
import { trustedByClients } from './ca-rotation.ts';
import { dayMs, type IssuerDeps } from './issue.ts';
import { expiryOfIssued, isSession, recordIssued } from './revoke.ts';

/** Lifetime of a page session. */
const sessionDays = 8 / 24;

/**
 * Issues a certificate in the user's name that allows only what the page does. Throws ClusterError 'denied', 'usage',
 * 'unavailable'.
 */
export async function openPageSession(
  { store, clock, logger, data }: IssuerDeps,
  { csr }: SessionRequest,
  { role, name, fingerprint }: SessionOwner,
): Promise<SessionAnswer> {
  if (await isSession(store, fingerprint)) {
    const next = 'use the certificate that opened this session';
    throw new ClusterError('denied', 'a session cannot open another session', { next });
  }
  // The page only controls running updates: a stolen cookie cannot run commands, upload a release or start an update.
  const least = role === 'viewer' ? 'viewer' : 'deployer';
  const { certPem } = await issueCert(readIssuingCas(data).nodes, {
    role: least,
    name,
    days: sessionDays,
    csr,
    forPage: true,
  });
  await recordIssued(store, clock, name, certPem, { of: fingerprint });
  logger.info({ name, role: least }, 'page session opened');
  return { certificate: certPem };
}

/**
 * Reissues a client certificate with the current CA and the same name, rights and expiry. Throws ClusterError 'denied',
 * 'usage', 'unavailable'.
 */
export async function renewClientCertificate(
  { store, clock, logger, data }: IssuerDeps,
  { csr }: SessionRequest,
  { role, name, fingerprint, services }: SessionOwner,
): Promise<SessionAnswer> {
  const endsMs = await expiryOfIssued(store, fingerprint);
  if (endsMs === null) {
    const next = `ask an operator for another one: claudecluster operator create ${name} --role ${role}`;
    throw new ClusterError('denied', 'cannot renew this certificate: the cluster has no record of its expiry', {
      next,
    });
  }
  const { nodes } = readIssuingCas(data);
  const days = (endsMs - Date.parse(clock.wallIso())) / dayMs;
  const { certPem } = await issueCert(nodes, { role: role as Role, name, days, csr, services });
  await recordIssued(store, clock, name, certPem, { renews: fingerprint });
  logger.info({ name, role }, 'a certificate was renewed');
  return { certificate: certPem, ca: await trustedByClients(store, nodes) };
}
