/** Finds the requests that would hold up a stop of `web`: uploads, downloads, streams and WebSockets. */
import type { Clock } from '../../../ports/clock.ts';
import type { HostFacts } from '../../../services/messages.ts';
import type { HostProxy, ServiceProcess } from '../../../services/service-host.ts';

export interface LastingDeps {
  clock: Pick<Clock, 'sleep'>;
  host: { process(name: string): Pick<ServiceProcess, 'slot'> | null; proxy?: Pick<HostProxy, 'streams'> };
}

/** A busy service always has open requests, so only those count that stay open for this long, ms. */
const lastingMs = 2_000;

/** Returns undefined without any, and if the proxy cannot list them. It waits only if a request is open. Never rejects. */
export async function findLastingRequests(
  { clock, host }: LastingDeps,
  service: string,
  stopMs: number | undefined,
): Promise<HostFacts['lastingRequests']> {
  const list = async (): Promise<string[]> => {
    const web = host.process(service);
    return (web && (await host.proxy?.streams(service, web.slot ?? 'web'))?.open) ?? [];
  };
  if (stopMs === undefined) return undefined;
  const first = new Set(await list().catch(() => []));
  if (first.size === 0) return undefined;
  await clock.sleep(lastingMs);
  const count = first.intersection(new Set(await list().catch(() => []))).size;
  return count === 0 ? undefined : { count, stopMs };
}
