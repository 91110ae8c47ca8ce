/** The services of a host, as its daemon and its readiness server reach them. */

import { readProcess } from '../../src/guard/service/files.ts';
import { readReplicas } from '../../src/guard/service/replicas.ts';
import { jobStatus } from '../../src/guard/service/requests/jobs.ts';
import { asRequestError } from '../../src/guard/service/requests/requests.ts';
import { runStatus } from '../../src/guard/service/requests/runs.ts';
import { applySecretCommand } from '../../src/guard/service/requests/secret-commands.ts';
import { readBeside } from '../../src/guard/service/slots/slots.ts';
import { routeTraffic } from '../../src/guard/service/slots/traffic.ts';
import { readTaskStatus } from '../../src/guard/snapshots/marks.ts';
import { snapshotTaskStatus } from '../../src/guard/snapshots/requests.ts';
import { defaultProxySettings } from '../../src/ports/proxy.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { postgres } from '../../src/services/databases.ts';
import { deploymentJob } from '../../src/services/job.ts';
import type { HostProxy, RequestEntry, ServiceHost, Upstream } from '../../src/services/service-host.ts';
import { clockOf } from '../world/ports.ts';
import type { Proc } from '../world/scheduler.ts';
import { upstreams } from './applications.ts';
import { furtherPortsOf } from './inner-port.ts';
import { type Host, type Instance, required } from './types.ts';

export const instanceAt = (host: Host, port: number): Instance => required(host.instances[port % 10], 'such port');
export const unitAt = (port: number): Upstream => upstreams[Math.floor((port % 100) / 10)] ?? 'web';

/** The access log has one line a second for each process with a load. That keeps the recorder from idling. */
function followRequests(host: Host, proc: Proc, onEntry: (entry: RequestEntry) => void, signal: AbortSignal): void {
  const { world } = host;
  if (!world.features.errors || signal.aborted) return;
  const request = { fromPeer: false, client: '192.0.2.1', method: 'GET', host: '', path: '/', query: '' };
  const response = { atMs: world.wallMs(), handledBy: 'instance', status: 200, bytes: 100, durationMs: 5 } as const;
  const content = { kind: 'other', text: 'plain' } as const;
  for (const { service, proxy } of host.instances)
    for (const [{ unit }] of proxy.receivers())
      onEntry({ ...request, ...content, ...response, service, upstream: unit });
  world.sched.after(proc, 1_000, () => followRequests(host, proc, onEntry, signal));
}

function proxyOf(host: Host, proc: Proc): HostProxy {
  return {
    settings: () => defaultProxySettings,
    call(name, command, request) {
      const instance = host.instance(name);
      return instance.enqueue(proc, async (guard) => {
        try {
          const result = instance.proxy.call(guard, command, request);
          if (command === 'site') await routeTraffic(guard);
          return result;
        } catch (thrown) {
          throw asRequestError(thrown, `cannot change the site of ${name}`);
        }
      });
    },
    site(name) {
      const { proxy } = host.instance(name);
      const summary = proxy.summary();
      return summary && { domains: proxy.site?.domains ?? [], summary };
    },
    facts: async () => ({}),
    counters: async () => Object.fromEntries(host.instances.map(({ service, load }) => [service, load.counters()])),
    streams: async (name, upstream) => host.instance(name).load.streams(upstream),
    followRequests: (onEntry, signal) => followRequests(host, proc, onEntry, signal),
  };
}

export function serviceHostOf(host: Host, proc: Proc): ServiceHost {
  const baseOf = (name: string): string => host.instance(name).base;
  const runDirOf = (name: string): string => host.instance(name).runDir;
  const filesOf = (name: string) => ({ base: baseOf(name), runDir: runDirOf(name), bootId: host.bootId });
  const notSimulated = (): Promise<never> => Promise.reject(new Error('not simulated'));
  return {
    baseOf,
    runDirOf,
    inboxOf: baseOf,
    names: () => host.instances.filter((one) => one.exists()).map(({ service }) => service),
    request: (name, request) => host.instance(name).request(proc, request),
    process: (name) => readProcess(filesOf(name)),
    replicas: (name) => readReplicas(filesOf(name)),
    isStartingOrEnding: (name, replica = '') => host.instance(name).replicas.launching.has(replica),
    ...(host.world.features.domains && { proxy: proxyOf(host, proc), beside: (name) => readBeside(filesOf(name)) }),
    ...((host.world.features.surroundings || host.world.features.sharedTrials) && {
      memoryUse: (name) => host.instance(name).surroundings.memoryUse(),
    }),
    note(name, note) {
      host.instance(name).note = note;
    },
    listener: async (name, port) => ({ owner: host.instance(name).portOwner(unitAt(port)), ownPorts: [] }),
    ...(host.world.features.innerPort && {
      furtherPorts: async (name, { slot }) =>
        furtherPortsOf(host.instance(name), host.instance(name).web.apps.get(slot ?? 'web')),
    }),
    async facts(name, requires) {
      const { missing: lacked, envFile, envProblem, diskFull } = host.instance(name).facts();
      // The leader asks whether the environment file competes with the database's own URL.
      const missing = [...lacked, ...requires.filter((variable) => variable === postgres.urlVariable)];
      return { missing, envFile, envProblem, assignsPorts: false, diskAvailableBytes: diskFull ? 0 : 1e10 };
    },
    ...(host.world.features.localCopies && {
      localCopies: async (name) => {
        const hasDatabase = host.instance(name).checker.committed !== emptyRelease;
        return { kept: [], spareBytes: 1e10, ...(hasDatabase && { nextBytes: 1 }) };
      },
    }),
    job: (name, updateId, kind) =>
      host.instance(name).enqueue(proc, (guard) => jobStatus(guard, deploymentJob(updateId, kind))),
    run: (name, id) => host.instance(name).enqueue(proc, (guard) => runStatus(guard, id)),
    snapshotTask: async (name, id) =>
      readTaskStatus(filesOf(name), id, clockOf(host.world, host, proc).nowMs()) ??
      host.instance(name).enqueue(proc, (guard) => snapshotTaskStatus(guard, id)),
    secrets: (name, command, request) =>
      host.instance(name).enqueue(proc, async (guard) => applySecretCommand(guard, command, request)),
    execCheck: async (name, _timeoutMs, replica = '') => ({ failure: host.instance(name).replicas.illness(replica) }),
    quorum: (name, request) =>
      required(host.world.quorums.get(name), `quorum of ${name}`).run(host.instance(name), proc, request),
    logs: notSimulated,
  };
}
