/** Plays the service manager and the proxy for the guard of a service that runs `web` in slots. */

import { readProcess } from '../../src/guard/service/files.ts';
import type { Route } from '../../src/guard/service/ports.ts';
import { followWeb } from '../../src/guard/service/requests/replica-requests.ts';
import { applyRequest } from '../../src/guard/service/requests/requests.ts';
import { followSlot } from '../../src/guard/service/slots/slot-requests.ts';
import { readBeside } from '../../src/guard/service/slots/slots.ts';
import { afterExit } from '../../src/guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../src/guard/service/start/replica-start.ts';
import { beforeStart } from '../../src/guard/service/start/start.ts';
import { watchTrial } from '../../src/guard/service/verdict/watch.ts';
import { imageSettingsFile } from '../../src/ports/images.ts';
import type { ServiceSpec, Slot } from '../../src/ports/services.ts';
import type { Outcomes, Tally } from '../../src/ports/traffic.ts';
import { addTallies, noRequests } from '../../src/services/errors.ts';
import type { CheckNote, Counters, Upstream } from '../../src/services/service-host.ts';
import { isSlot } from '../../src/services/spec.ts';
import { addServiceRelease, imageSettings } from '../../src/services/testing/service-tree.ts';
import { createHost } from './service-guard.ts';

interface App {
  version: string;
  incarnation: string;
  port: number | null;
  token: string | undefined;
}

type Judged = { judge?: true; before?: Tally; usual?: Outcomes };

const ports: Record<Upstream, number> = { web: 9000, 'web.1': 9001, 'web.2': 9002 };
const imageFiles = { [imageSettingsFile]: JSON.stringify(imageSettings()) };

/** A host that serves version a in a slot. Restarts are queued until `runRestarts`. */
export async function createSlotHost(first: Partial<ServiceSpec> = {}) {
  const host = await createHost();
  const { deps, base } = host;
  const apps = new Map<string, App>();
  const due = new Set<string>();
  /** Starts, stops, changes of the route and reads of the log, in order. */
  const events: string[] = [];
  const proxy = {
    route: { serves: null, isChecked: false, upstreams: {} } as Route,
    open: {} as Partial<Record<Upstream, number>>,
    fails: false,
    /** By worker. The last one gets the requests. */
    counters: { w1: {} } as Counters,
    onRoute: (_route: Route): void => {},
  };
  /** The ports on which another program listens. */
  const takenPorts = new Set<number>();
  let note: Partial<CheckNote> = {};
  const jump = deps.clock.sleep;
  // A time limit must not pass while the work that it limits is done at once.
  deps.clock.sleep = async (ms, signal) => {
    await new Promise((resolve) => setImmediate(resolve));
    await jump(ms, signal);
  };
  const { readNote } = deps.unit;
  deps.unit = {
    ...deps.unit,
    restart: async () => void due.add('web'),
    restartReplicas: async (names) => names.forEach((name) => void due.add(name)),
    readNote: () => JSON.stringify({ ...JSON.parse(readNote() ?? ''), ...note }),
    portOf: (spec, slot) => (spec.domain === undefined ? spec.port : (spec.port ?? ports[slot ?? 'web'])),
    isPortTaken: (port) => takenPorts.has(port),
    logTail(_release, name) {
      events.push(`log ${name}`);
      return host.world.log;
    },
    proxy: {
      async counters() {
        if (proxy.fails) throw new Error('the proxy hangs');
        return structuredClone(proxy.counters);
      },
      async route(route) {
        if (proxy.fails) throw new Error('the proxy hangs');
        if (route.serves !== proxy.route.serves) events.push(`route ${route.serves}`);
        proxy.route = route;
        proxy.onRoute(route);
      },
      openRequests: async (upstream) => proxy.open[upstream] ?? 0,
    },
  };
  const end = (name: string, how: 'itself' | 'requested' | 'by-hand'): void => {
    if (!apps.delete(name)) return;
    if (how === 'requested') events.push(`stop ${name}`);
    afterExit(deps, { how, exitCode: 7, signal: null }, name === 'web' ? undefined : name);
  };
  /** Carries out one queued restart. */
  const step = async (name: string): Promise<void> => {
    due.delete(name);
    end(name, 'requested');
    const { run, incarnation } = name === 'web' ? beforeStart(deps) : beforeReplicaStart(deps, name);
    if (run?.isPortTaken) events.push(`fail ${name}`);
    if (run !== null) {
      apps.set(name, { version: run.spec.version, incarnation, port: run.port, token: run.secrets.TOKEN });
      events.push(`start ${name} ${run.spec.version}`);
    }
    if (name === 'web') await followWeb(deps);
    else if (isSlot(name)) await followSlot(deps);
  };
  const runRestarts = async (): Promise<void> => {
    for (const name of due) await step(name);
  };
  const fenced = (updateId: string) => ({ updateId, epoch: 1 });
  const besideNow = (): string => readBeside(deps)?.incarnation ?? '';
  const own = {
    apps,
    due,
    events,
    proxy,
    takenPorts,
    step,
    runRestarts,
    add: (version: string, changes: Partial<ServiceSpec> = {}): string =>
      addServiceRelease(base, { v: 2, version, domain: ['shop.test'], ...changes }, changes.image && imageFiles),
    setNote(fields: Partial<CheckNote>): void {
      note = fields;
    },
    crash(name: string): void {
      end(name, 'itself');
      due.add(name);
    },
    /** The upstream has answered these requests. */
    serve(upstream: Upstream, requests: number, failures = 0, worker = Object.keys(proxy.counters).at(-1) ?? ''): void {
      const all = proxy.counters[worker] ?? {};
      proxy.counters[worker] = { ...all, [upstream]: addTallies(all[upstream] ?? noRequests, { requests, failures }) };
    },
    stopManually: (name: string): void => end(name, 'by-hand'),
    reboot(): void {
      apps.clear();
      due.clear();
      due.add('web');
      deps.bootId += '+';
      proxy.route = { serves: null, isChecked: false, upstreams: {} };
    },
    /** The version that answers a request now. */
    answer: (): string | undefined => apps.get(proxy.route.serves ?? '')?.version,
    running: (): string[] => [...apps].map(([name, { version }]) => `${name} ${version}`).sort(),
    beside: () => readBeside(deps),
    slot: (): Slot | undefined => readProcess(deps)?.slot,
    startBeside: (release: string, updateId: string, more: { secrets?: string; fresh?: boolean } = {}) =>
      applyRequest(deps, { verb: 'start-beside', ...fenced(updateId), release, bootsMax: 3, ...more }),
    stopBeside: (updateId: string, more: { cause?: 'boots' | 'healthy-deadline' | 'errors' } = {}) =>
      applyRequest(deps, { verb: 'stop-beside', ...fenced(updateId), ...more }),
    switchTo(
      release: string,
      updateId: string,
      more: { secrets?: string; beside?: string; trialMs?: number } & Judged = {},
    ) {
      const limits = { trialMs: 9000, healthTimeoutMs: 5000, bootsMax: 3 };
      return applyRequest(deps, {
        verb: 'activate',
        ...fenced(updateId),
        release,
        ...limits,
        beside: besideNow(),
        ...more,
      });
    },
    share: (updateId: string, percent: number, more: { incarnation?: string } & Judged = {}) =>
      applyRequest(deps, { verb: 'share', ...fenced(updateId), incarnation: besideNow(), percent, ...more }),
    restartTo: (updateId: string) => applyRequest(deps, { verb: 'restart', ...fenced(updateId), beside: besideNow() }),
    /** Runs the watcher to its end or for some polls, while the service manager does its work. */
    async watch(polls = Number.POSITIVE_INFINITY, beforePoll = (): void => {}): Promise<void> {
      const stop = new AbortController();
      let done = 0;
      deps.unit.refresh = () => {
        if (++done >= polls) stop.abort();
        beforePoll();
        return runRestarts();
      };
      await watchTrial(deps, { signal: stop.signal });
      await new Promise((resolve) => setImmediate(resolve));
      delete deps.unit.refresh;
      await runRestarts();
    },
  };
  const a = own.add('a', first);
  await host.activate(a, 'd-a');
  await runRestarts();
  await host.commit('d-a');
  events.length = 0;
  return { ...host, ...own, a, b: own.add('b') };
}
export type SlotHost = Awaited<ReturnType<typeof createSlotHost>>;
