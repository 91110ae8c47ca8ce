/** One service in the proxy, for its guard. It handles no key, and is cheap to load. */
import { checkServiceName } from '../../base/service-names.ts';
import { sumBy } from '../../base/sum.ts';
import type { ClusterError } from '../../errors.ts';
import type { Upstream } from '../../services/service-host.ts';
import type { Route, ServiceProxy } from '../service/ports.ts';
import { askAllWorkers, askWorker } from './control.ts';
import { readCounters } from './counters.ts';
import { createDirectories, type ProxyHost, readRecord, siteStamp, writeRecord } from './files.ts';
import { saysTakenOut } from './health-script.ts';
import { backendOf, routeEntries } from './maps.ts';
import { checkRoute } from './render.ts';
import { readStreams } from './streams.ts';
import { asProxyError, noteFailure, syncProxy, withProxyLock } from './sync.ts';

/** A start of the service waits for this too. */
const lockWaitMs = 4_000;

/** A route without `upstreams` says that no instance is going to start here, so requests do not wait for one. */
export function createServiceProxy(host: ProxyHost, name: string): ServiceProxy {
  checkServiceName(name);
  return {
    route: (route) => changeRoute(host, name, route),
    openRequests: (upstream) => openRequests(host, name, upstream),
    hasTakenOut: (incarnation) => hasTakenOut(host, name, incarnation),
    counters: () => readCounters(host, name),
    streams: (upstream) => readStreams(host, name, upstream),
    isHeld: () => readRecord(host, `${name}.site`)?.hold === true,
    hasSite: () => siteStamp(host, name) !== '',
  };
}

async function changeRoute(host: ProxyHost, name: string, given: Route): Promise<void> {
  const before = readRecord(host, `${name}.route`)?.upstreams ?? {};
  const isIdle = Object.keys(given.upstreams).length === 0;
  // A stopped service keeps its backends, so that neither the stop nor the next start reloads the proxy.
  const route = { ...given, isIdle, upstreams: isIdle ? before : given.upstreams };
  const { serves } = route;
  checkRoute(name, route);
  let refusal: ClusterError | null;
  try {
    // The record comes first and needs no lock, so that the next call of any process applies it.
    createDirectories(host);
    writeRecord(host, `${name}.route`, route);
    if (readRecord(host, `${name}.site`) === null) return;
    refusal = await withProxyLock(host, lockWaitMs, () => syncProxy(host));
  } catch (thrown) {
    const error = asProxyError(thrown);
    noteFailure(host, error);
    throw error;
  }
  // The previous configuration may have this upstream too.
  const port = serves === null ? undefined : route.upstreams[serves]?.port;
  if (refusal !== null && serves !== null && !(await hasUpstream(host, backendOf(name, serves), port))) throw refusal;
}

async function hasUpstream(host: ProxyHost, backend: string, port?: number): Promise<boolean> {
  const rows = (await askWorker(host, `show servers state ${backend}`)).split('\n').map((line) => line.split(' '));
  return rows.some((row) => row[3] === 'app' && row[18] === String(port));
}

async function hasTakenOut(host: ProxyHost, name: string, incarnation: string): Promise<boolean> {
  const route = readRecord(host, `${name}.route`);
  if (!route?.serves || route.process?.incarnation !== incarnation || !(await host.isRunning())) return false;
  const backend = backendOf(name, route.serves);
  const [id = ''] = new Map(routeEntries(name, route)).get(backend)?.split('/') ?? [];
  const [, value = ''] = /value="([^"]*)"/.exec(await askWorker(host, `get map health.map ${backend}`)) ?? [];
  return saysTakenOut(value, id);
}

async function openRequests(host: ProxyHost, name: string, upstream: Upstream): Promise<number> {
  if (!(await host.isRunning())) return 0;
  const answers = await askAllWorkers(host, `show stat ${backendOf(name, upstream)} 4 -1`);
  const rows = answers.flatMap((answer) => answer.split('\n').map((line) => line.split(',')));
  return sumBy(rows, ([, server, , , current]) => (server === 'app' ? Number(current) : 0));
}
