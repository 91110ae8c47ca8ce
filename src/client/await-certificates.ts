/** After a deployment: waits briefly for the proxies and for ordered certificates, and says what is still missing. */
import type { CertificateView } from '../deploy/domains/certificates/api.ts';
import { nameSome } from '../deploy/model/task-rules.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Clock } from '../ports/clock.ts';
import { certificateLines } from './domain-text.ts';
import { type Meter, noMeter } from './meter.ts';
import { type Line, line } from './render/text.ts';

const waitMs = 20_000;
const pollMs = 250;

const isBeingOrdered = (certificate: CertificateView | null): boolean =>
  certificate?.state === 'pending' && certificate.problem === null;

const warnAbout = (hosts: string[] | undefined, what: string): Line[] =>
  hosts
    ? [line(`${what} on ${nameSome(hosts)} yet. claudecluster keeps trying; see \`claudecluster services\`.`, 'warn')]
    : [];

/** Returns no line if all certificates are valid. Never rejects, because the deployment has succeeded either way. */
export async function awaitCertificates(
  services: Pick<ServiceControl, 'domains'>,
  service: string,
  { clock, signal, meter = noMeter }: { clock: Clock; signal: AbortSignal; meter?: Meter },
): Promise<Line[]> {
  const untilMs = clock.nowMs() + waitMs;
  const poll = async (): Promise<Line[]> => {
    for (;;) {
      const own = (await services.domains()).domains.filter((one) => one.service === service);
      const isDue = own.some((one) => one.movingOn || one.outdatedOn || isBeingOrdered(one.certificate));
      if (signal.aborted || clock.nowMs() >= untilMs || !isDue)
        return own.flatMap(({ domain, certificate, movingOn, outdatedOn }) => [
          ...warnAbout(
            movingOn ?? outdatedOn,
            `${domain} ${movingOn ? 'has not moved' : 'does not have its new rules'}`,
          ),
          ...(certificate ? certificateLines(domain, certificate) : []),
        ]);
      await clock.sleep(pollMs, signal);
    }
  };
  const unknown = [line('Cannot read the state of its certificates. See `claudecluster domains`.', 'warn')];
  return meter.during({ verb: 'waiting for proxies and certificates' }, poll).catch(() => unknown);
}
