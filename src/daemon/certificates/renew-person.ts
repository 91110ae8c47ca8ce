/** A person's or program's certificate, once more and by the CAs of now: for the same name and role, and no longer than it was good. */
import { ClusterError } from '../../errors.ts';
import { issueCert } from '../../grpc/ca.ts';
import type { Role } from '../../grpc/identity.ts';
import { readIssuingCas } from '../../grpc/issuing.ts';
import type { Opener, SessionAnswer, SessionRequest } from '../../members/page-session.ts';
import { trustedByPeople } from './authorities.ts';
import type { PageSessionDeps } from './page-session.ts';
import { endOfIssued, noteIssued } from './revoke.ts';

const dayMs = 86_400_000;

/**
 * Reissues a client certificate with the current CA and the same name, role and expiry. Throws ClusterError 'denied',
 * 'usage', 'unavailable'.
 */
export async function renewPerson(
  { store, clock, logger, data }: PageSessionDeps,
  { csr }: SessionRequest,
  { role, name, fingerprint }: Opener,
): Promise<SessionAnswer> {
  const endsMs = await endOfIssued(store, fingerprint);
  if (endsMs === null) {
    const next = `ask an operator for another one: claudecluster operator create ${name} --role ${role}`;
    throw new ClusterError('denied', 'cannot renew this certificate: the cluster has no record of its expiry', {
      next,
    });
  }
  const { nodes } = readIssuingCas(data);
  const days = (endsMs - Date.parse(clock.wallIso())) / dayMs;
  const { certPem } = await issueCert(nodes, { role: role as Role, name, days, csr });
  await noteIssued(store, clock, name, certPem, { renews: fingerprint });
  logger.info({ name, role }, 'a certificate was renewed');
  return { certificate: certPem, ca: await trustedByPeople(store, nodes) };
}
