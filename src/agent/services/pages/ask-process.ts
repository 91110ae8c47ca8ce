/** Sends the requests of a smoke test to one process of `web`. */
import type { Clock } from '../../../ports/clock.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { ServiceHost, ServiceProcess } from '../../../services/service-host.ts';
import { loopbackAddresses } from '../health/probe.ts';
import type { PageRequest, PageResponse, RequestPage } from './page-request.ts';
import { findServedSecret, readPrivateFiles } from './served-secrets.ts';
import { type Ask, type PageTarget, pageTargetOf, requestAtAny } from './smoke-page.ts';

export interface AskDeps {
  clock: Clock;
  host: ServiceHost;
  requestPage: RequestPage;
}

/** The owner is confirmed for each request, so that a release cannot make the daemon ask another program. */
async function requestFrom(
  { host, requestPage }: AskDeps,
  name: string,
  process: ServiceProcess | null,
  request: Omit<PageRequest, 'port'> & PageTarget,
): Promise<PageResponse | null> {
  const isSame = (now?: ServiceProcess | null): boolean =>
    now?.state === 'running' && now.incarnation === process?.incarnation;
  if (!process?.port || !(isSame(host.process(name)) || isSame(host.beside?.(name)))) return null;
  const { owner } = await host.listener(name, process.port, process.slot);
  return owner === 'service' ? requestAtAny(requestPage, { ...request, port: process.port }) : null;
}

export function askerOf(
  deps: AskDeps,
  name: string,
  process: ServiceProcess | null,
  page: string,
  spec: ServiceSpec,
  proto: PageRequest['proto'] = 'https',
): Ask {
  const ask: Ask = async (timeoutMs) => {
    const target = pageTargetOf(spec, deps.host.proxy?.site(name)?.domains);
    return target && requestFrom(deps, name, process, { ...target, page, timeoutMs, proto });
  };
  return (timeoutMs) => ask(timeoutMs).catch(() => null);
}

/** Like `findServedSecret`, for a running process. Never rejects. */
export async function askForPrivateFiles(
  deps: AskDeps,
  name: string,
  process: ServiceProcess,
  spec: ServiceSpec,
): ReturnType<typeof findServedSecret> {
  const { clock, host } = deps;
  const known = pageTargetOf(spec, host.proxy?.site(name)?.domains);
  const target = known ?? { domain: 'localhost', addresses: loopbackAddresses('localhost') };
  const result = await findServedSecret({
    clock,
    spec,
    files: readPrivateFiles(host.baseOf(name), process.release),
    speaksHttp: known !== null,
    ask: (request) => requestFrom(deps, name, process, { ...target, ...request, withDigest: true }).catch(() => null),
  });
  // Without a check of its port, a process may pass before it listens, and one for UDP never does.
  if (result !== 'gone' || known !== null || clock.nowMs() - process.startedAtMs < spec.readyMs / 2) return result;
  const listener = await host.listener(name, process.port ?? 0, process.slot).catch(() => null);
  const now = host.process(name);
  return listener?.owner === 'nobody' && now?.state === 'running' && now.incarnation === process.incarnation
    ? 'none'
    : 'gone';
}
