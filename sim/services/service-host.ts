/** The services of a host, as its daemon and its readiness server reach them. */

import { readProcess } from '../../src/services/guard/files.ts';
import { jobStatus } from '../../src/services/guard/jobs.ts';
import { readReplicas } from '../../src/services/guard/replicas.ts';
import { runStatus } from '../../src/services/guard/runs.ts';
import { applySecretCommand } from '../../src/services/guard/secret-commands.ts';
import { deploymentJob } from '../../src/services/job.ts';
import type { ServiceHost } from '../../src/services/service-host.ts';
import type { Proc } from '../world/scheduler.ts';
import { type Host, type Instance, required } from './types.ts';

export const instanceAt = (host: Host, port: number): Instance => required(host.instances[port - 3_000], 'such port');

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
    note(name, note) {
      host.instance(name).note = note;
    },
    listener: async (name) => ({ owner: host.instance(name).portOwner(), ownPorts: [] }),
    async facts(name) {
      const { missing, envFile, envProblem, diskFull } = host.instance(name).facts();
      return { missing, envFile, envProblem, assignsPorts: false, diskAvailableBytes: diskFull ? 0 : 1e10 };
    },
    job: (name, updateId, kind) =>
      host.instance(name).enqueue(proc, (guard) => jobStatus(guard, deploymentJob(updateId, kind))),
    run: (name, id) => host.instance(name).enqueue(proc, (guard) => runStatus(guard, id)),
    secrets: (name, command, request) =>
      host.instance(name).enqueue(proc, async (guard) => applySecretCommand(guard, command, request)),
    execCheck: async (name, _timeoutMs, replica = '') => host.instance(name).replicas.illness(replica),
    logs: notSimulated,
  };
}
