/**
 * Tells the proxy which process of `web` gets the requests. The route is derived from the files alone
 * (design/traffic.md).
 */

import { orElse } from '../../../base/files.ts';
import { within } from '../../../base/within.ts';
import { ClusterError } from '../../../errors.ts';
import { crashCounting, type ServiceSpec, slots } from '../../../ports/services.ts';
import type { Upstream } from '../../../services/service-host.ts';
import { overlaps } from '../../../services/spec.ts';
import { readHealthyMarker } from '../../trial/trial-view.ts';
import { addMarks, type ProcessRecord, readProcess, readRecord, specOf } from '../files.ts';
import type { Listener, Route, ServedRelease, ServiceGuardDeps } from '../ports.ts';
import { awaitsSmoke, withholdVisitors } from '../verdict/smoke.ts';
import { chooseSlot, isOnTrial, isOutgoing, readTarget, type Target } from './slot-choice.ts';
import { isSameVersion, orderFor, readLiveShare } from './slots.ts';
import { placeOf } from './stored-slots.ts';

/** A start waits at most this long for an answer of the proxy, ms. */
const proxyWaitMs = 3_000;
/** From the route of a start until its process runs, on a busy host. */
const launchMs = 5_000;
const drainPollMs = 25;
/** How long a restart in place waits for open requests, ms. New ones may be waiting too, and a WebSocket never ends. */
export const drainMs = { request: 5_000, rollback: 250, held: 30_000 };
const streamsPollMs = 250;

/** Returns null for a service that is not behind the proxy. Throws if a port cannot be assigned. */
export function deriveRoute(deps: ServiceGuardDeps): Route | null {
  const { base, unit } = deps;
  const target = readTarget(deps);
  const web = readProcess(deps);
  const ofWeb = web === null ? null : specOf(base, web.release);
  const inSlots = slots.map((slot) => {
    const { release } = orderFor(deps, slot) ?? readProcess(deps, slot) ?? {};
    return release === undefined ? null : specOf(base, release);
  });
  const specs = [target.spec, ofWeb, ...inSlots].filter((spec) => spec !== null);
  if (specs.every(({ domain }) => domain === undefined) && unit.proxy?.hasSite?.() !== true) return null;
  const upstreams: Route['upstreams'] = {};
  // Without upstreams, requests do not wait for a process that will not come.
  if (target.spec === null && web?.state !== 'running') return { ...nobody, upstreams };
  const list = (upstream: Upstream, spec: ServiceSpec): void => {
    const port = unit.portOf?.(spec, upstream === 'web' ? undefined : upstream) ?? spec.port;
    if (port === null) return;
    const { health, requestTimeoutMs } = spec;
    upstreams[upstream] = {
      port,
      health,
      listener: listenerOf(spec, port),
      ...(requestTimeoutMs && { requestTimeoutMs }),
    };
  };
  const inPlace = [web?.state === 'running' ? ofWeb : null, target.spec].find((spec) => spec && !overlaps(spec));
  if (inPlace) list('web', inPlace);
  const overlapping = specs.find(overlaps);
  if (overlapping !== undefined) for (const [at, slot] of slots.entries()) list(slot, inSlots[at] ?? overlapping);
  const found = findServing(deps, target);
  const isTaken = found !== null && isPortTaken(deps, found.serves, upstreams[found.serves]?.port);
  // Only a trial ends by itself, so otherwise requests do not wait.
  if (isTaken && !isOnTrial(deps, target)) return { ...nobody, upstreams: {} };
  const serving = isTaken ? null : found;
  const share = readLiveShare(deps);
  const isShared = share !== null && share.upstream !== serving?.serves && share.upstream in upstreams;
  const main = serving !== null && serving.serves in upstreams ? serving : nobody;
  const route = { ...main, ...servedRelease(target.release, target.spec), upstreams };
  const canary = isShared ? readProcess(deps, share.upstream)?.release : undefined;
  if (share === null || canary === undefined) return route;
  return { ...route, share: { ...share, ...servedRelease(canary, specOf(base, canary)) } };
}

/** A start has decided that for its process. Before the first start of a boot, the kernel is asked. */
function isPortTaken(deps: ServiceGuardDeps, upstream: Upstream, port: number | undefined): boolean {
  const slot = upstream === 'web' ? undefined : upstream;
  const record = readRecord(deps, slot);
  if (record !== null) return record.isPortTaken === true;
  return port !== undefined && deps.unit.isPortTaken?.(port, slot) === true;
}

function listenerOf({ network, port }: ServiceSpec, portOnHost: number): Listener {
  if (network !== undefined) return { port: network.port, kind: network.port === port ? 'fixed' : 'inner' };
  return { port: portOnHost, kind: port === null ? 'assigned' : 'fixed' };
}

const servedRelease = (release: string, spec: ServiceSpec | null): ServedRelease => ({
  ...(spec?.assets && { assets: release }),
  ...(spec?.compress && { compress: true }),
});

type Serving = Pick<Route, 'isChecked' | 'version' | 'process'> & { serves: Upstream };

const nobody = { serves: null, isChecked: false };

/** A process that is about to stop gets no request, so a route may be derived before `beforeStart` has run. */
function findServing(deps: ServiceGuardDeps, target: Target): Serving | null {
  if (target.spec === null) return null;
  const { readyMs } = target.spec;
  const processOf = (record: ProcessRecord | null): NonNullable<Route['process']> => ({
    incarnation: record?.incarnation ?? '',
    readyMs: record?.state === 'stopped' ? 0 : launchMs + readyMs,
    isOnTrial: isOnTrial(deps, target),
    isCrashing: (record?.recentCrashes?.atMs.length ?? 0) >= crashCounting.loop,
  });
  const choice = chooseSlot(deps, target);
  if (choice !== null) {
    const record = readProcess(deps, choice.slot);
    if (choice.kind === 'restart' || record?.series !== choice.series) return null;
    const isChecked = record.state === 'running' && record.incarnation === choice.checked;
    return isChecked || !awaitsCheck(deps, target)
      ? { serves: choice.slot, isChecked, process: processOf(record) }
      : null;
  }
  const web = readProcess(deps);
  const isReplaced =
    web !== null && (!isSameVersion(web, target) || placeOf(web) === 'leaving' || isOutgoing(deps, web));
  if (isReplaced || awaitsCheck(deps, target)) return null;
  // The proxy applies only the latest route, so it may never see the one without `web` between two versions.
  return {
    serves: 'web',
    isChecked: false,
    version: `${target.release}.${target.secrets ?? ''}`,
    process: processOf(web),
  };
}

/** The proxy cannot run an `exec` check or a smoke test, so a process on trial must pass the daemon's first. */
function awaitsCheck(deps: ServiceGuardDeps, target: Target): boolean {
  if (awaitsSmoke(deps) && isOnTrial(deps, target)) return true;
  if (target.spec?.health.kind !== 'exec' || !isOnTrial(deps, target)) return false;
  const marker = orElse(() => readHealthyMarker(deps.base), null);
  const web = readProcess(deps);
  if (web === null || marker?.release !== target.release || marker.bootId !== deps.bootId) return true;
  return marker.atMs < web.startedAtMs;
}

/** Whether the route changes when the process on trial first passes a check. */
export const hasExecTrial = (deps: ServiceGuardDeps): boolean => {
  const target = deps.unit.proxy === undefined ? null : readTarget(deps);
  return target?.spec?.health.kind === 'exec' && isOnTrial(deps, target);
};

/** Makes the proxy follow the files. Hosts call it when a site arrives or an adopted unit starts. Throws ClusterError. */
export async function routeTraffic(deps: ServiceGuardDeps): Promise<void> {
  const { proxy } = deps.unit;
  if (proxy === undefined) return;
  // Another program may have routed a later state while this one waited for the proxy.
  for (let route = deriveRoute(deps), sent: Route | null = null; route !== null; route = deriveRoute(deps)) {
    if (JSON.stringify(route) === JSON.stringify(sent)) return;
    if ((await within(deps.clock, proxyWaitMs, proxy.route(route))) === null) {
      const detail = { seen: `no answer within ${proxyWaitMs} ms`, next: "see the proxy's log on that host" };
      throw new ClusterError('unavailable', `cannot route the requests of ${deps.service}`, detail);
    }
    sent = route;
  }
}

/** A failing proxy must not prevent a start or a rollback (P3). A commit and `stop-beside` route again, and report it. */
export const tryRouting = (deps: ServiceGuardDeps): Promise<void> => routeTraffic(deps).catch(() => {});

/** Returns true once the upstream has no open request, and false after `waitMs`. Never rejects. */
export async function drain({ unit, clock }: ServiceGuardDeps, upstream: Upstream, waitMs: number): Promise<boolean> {
  if (unit.proxy === undefined) return true;
  for (const untilMs = clock.nowMs() + waitMs; ; await clock.sleep(drainPollMs)) {
    const leftMs = Math.max(untilMs - clock.nowMs(), drainMs.rollback);
    if ((await within(clock, leftMs, unit.proxy.openRequests(upstream)).catch(() => null)) === 0) return true;
    if (clock.nowMs() >= untilMs) return false;
  }
}

/** Waits only for the requests without a response, because a stream never ends. Never rejects. */
async function awaitResponses({ unit, clock }: ServiceGuardDeps, upstream: Upstream, waitMs: number): Promise<void> {
  for (const untilMs = clock.nowMs() + waitMs; clock.nowMs() < untilMs;) {
    const streams = unit.proxy?.streams?.(upstream) ?? Promise.resolve(null);
    if (!(await within(clock, proxyWaitMs, streams).catch(() => null))?.waiting) return;
    await clock.sleep(Math.min(streamsPollMs, Math.max(untilMs - clock.nowMs(), 0)));
  }
}

/**
 * In a move or a restore no request should fail, so the drain is longer than in a restart. All other visitors wait
 * meanwhile, so it shares `stop` with the process, which keeps at least half. Returns the time that is left for the
 * process, ms. Never rejects.
 */
async function drainWithinStop(deps: ServiceGuardDeps, upstream: Upstream, stopMs: number): Promise<number> {
  const { clock } = deps;
  const sinceMs = clock.nowMs();
  const limitMs = Math.min(drainMs.held, Math.floor(stopMs / 2));
  const isDrained = await drain(deps, upstream, Math.min(drainMs.request, limitMs));
  if (!isDrained) await awaitResponses(deps, upstream, sinceMs + limitMs - clock.nowMs());
  return stopMs - Math.min(Math.round(clock.nowMs() - sinceMs), limitMs);
}

/** Takes the traffic from this start of `web`, and makes the next start of the instance replace it even in a slot. */
export const markOutgoing = (deps: ServiceGuardDeps, incarnation: string): void =>
  addMarks(deps, { outgoing: incarnation });

/**
 * The guard's `unit.restart`. It first moves the traffic, and lets a process that the restart stops finish its requests
 * for at most `waitMs`. Throws ClusterError 'service-manager'.
 * @param isDone whether an earlier request or another guard has done the work meanwhile
 */
export async function restartInstance(deps: ServiceGuardDeps, waitMs: number, isDone?: () => boolean): Promise<void> {
  // The record is read first, so that a start in between is not marked as outgoing.
  const web = readProcess(deps);
  if (isDone?.()) return tryRouting(deps);
  // With `socket: true`, a connection from before the start would reach the new process.
  withholdVisitors(deps, 'on-trial');
  if (deps.unit.proxy === undefined || !isBehindProxy(deps)) return deps.unit.restart(isDone);
  if (web?.state === 'running' && web.slot === undefined) markOutgoing(deps, web.incarnation);
  await tryRouting(deps);
  const choice = web?.slot === undefined ? null : chooseSlot(deps, readTarget(deps));
  const stays = choice !== null && choice.kind !== 'restart';
  if (web?.state === 'running' && !stays) {
    const upstream = web.slot ?? 'web';
    const spec = specOf(deps.base, web.release);
    if (spec !== null && waitMs === drainMs.request && deps.unit.proxy.isHeld?.()) {
      const stopMs = await drainWithinStop(deps, upstream, spec.stopMs);
      // A start during the drain has its own time.
      if (readProcess(deps)?.incarnation === web.incarnation) deps.unit.shortenStop?.({ ...spec, stopMs }, web.slot);
    } else await drain(deps, upstream, Math.min(waitMs, spec?.stopMs ?? 0));
  }
  if (isDone?.()) return tryRouting(deps);
  try {
    await deps.unit.restart(isDone);
  } catch (thrown) {
    markOutgoing(deps, '');
    await tryRouting(deps);
    throw thrown;
  }
}

function isBehindProxy(deps: ServiceGuardDeps): boolean {
  try {
    return deriveRoute(deps) !== null;
  } catch {
    return false;
  }
}
