/** Conducts the snapshot tasks of one service. Each step is a child process, and only those of isolation.ts have a sandbox. */
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readlinkSync, symlinkSync } from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { readBootId, readStat } from '../../base/boot.ts';
import { within } from '../../base/within.ts';
import { ClusterError } from '../../errors.ts';
import type { SnapshotRunner } from '../../guard/service/ports.ts';
import { conductTask } from '../../guard/snapshots/conduct.ts';
import type { ConductorDeps } from '../../guard/snapshots/ports.ts';
import { copiesIn } from '../../guard/snapshots/run-at.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { deleteTrees } from '../../release/trash.ts';
import type { DatabaseRunners } from '../../services/database-access.ts';
import { defaultPath, nodeVariables } from '../../services/environment.ts';
import {
  endFamily,
  exceededLimit,
  type Family,
  markVariable,
  membersOf,
  scanProcesses,
} from '../../services/process-tracking.ts';
import { roundsDirOf } from '../../services/rounds/state-file.ts';
import { followStep } from '../../services/snapshots/follow-step.ts';
import { hasSocket, type StepInput, type StepWatch, stepSocketVariable } from '../../services/snapshots/steps.ts';
import { isolate, needsIsolation } from './isolation.ts';
import { proxyPaths, servicePaths, supervisorPaths } from './layout.ts';
import { createSupervisedRounds } from './rounds.ts';
import { runSocket } from './runs.ts';

export interface SnapshotDeps extends Pick<ConductorDeps, 'service' | 'clock' | 'disk' | 'logRehearsal' | 'keeper'> {
  nodeBase: string;
  databases: DatabaseRunners;
  keepOutput: NonNullable<ConductorDeps['keepOutput']>;
  /** Returns the arguments that start the program of the steps. */
  argv(): string[];
  /** Added to the environment of every step. */
  env: Record<string, string>;
  reserveBytes(): number | undefined;
  log(line: string): void;
}

const pollMs = 1_000;
/** restic removes its lock in this time. */
const graceMs = 5_000;

export interface SupervisedSnapshots extends SnapshotRunner {
  /** Removes what a killed supervisor has left, and continues the rounds. */
  resume(): Promise<void>;
  /** For a removal, which deletes the plan. */
  endRounds(): Promise<void>;
  close(): Promise<void>;
}

export function createSupervisedSnapshots(deps: SnapshotDeps): SupervisedSnapshots {
  const { nodeBase, service } = deps;
  const paths = servicePaths(nodeBase, service);
  const store = join(nodeBase, 'service-snapshots', service);
  const metaDir = join(store, 'meta');
  const temporary = join(store, 'tmp');
  const running = new Map<string, { stop: AbortController; ended: Promise<unknown> }>();
  const markOf = (id: string): string => `${paths.base}/snapshot/${id}`;
  const envOf = (id: string) => ({ PATH: defaultPath(), ...deps.env, [markVariable]: markOf(id) });
  const conductorOf = (id: string): ConductorDeps => ({
    ...deps,
    ...paths,
    log: deps.log,
    store,
    metaDir,
    rounds,
    bootId: readBootId(),
    keyFile: supervisorPaths(nodeBase).keyFile,
    proxy: proxyPaths(nodeBase),
    variables: { ...envOf(id), ...nodeVariables(paths.nodeConfig) },
    reserveBytes: deps.reserveBytes(),
    imports: { bytesMax: defaultPushBytesMax, share: false, copies: 'release' },
    hostNetwork: readlinkSync('/proc/self/ns/net'),
    async runStep(input, watch, ready) {
      await ready;
      mkdirSync(temporary, { recursive: true, mode: 0o700 });
      const dirs = { TMPDIR: mkdtempSync(`${temporary}/`), RESTIC_CACHE_DIR: join(paths.base, 'restic-cache') };
      // An isolated step cannot write to the place where the daemon expects its socket.
      const socket = join(dirs.TMPDIR, 'step.sock');
      const links = hasSocket(input.step) ? [runSocket(paths.base, id)] : [];
      for (const link of links) symlinkSync(socket, link);
      const env = { ...envOf(id), ...dirs, ...(links.length > 0 && { [stepSocketVariable]: socket }) };
      return runStep(deps, markOf(id), env, input, watch).finally(() => deleteTrees([dirs.TMPDIR, ...links]));
    },
  });
  const rounds = createSupervisedRounds({ conductorOf: (lane) => conductorOf(`rounds-${lane}`), log: deps.log });
  const close = async (): Promise<void> => {
    for (const { stop } of running.values()) stop.abort();
    await Promise.all([...running.values()].map(({ ended }) => ended));
    await rounds.stop();
    await deleteTrees([metaDir, temporary, join(store, 'work'), copiesIn(store)]);
  };
  return {
    async start(plan) {
      const stop = new AbortController();
      const ended = conductTask(conductorOf(plan.id), plan, stop.signal).then(() => running.delete(plan.id));
      running.set(plan.id, { stop, ended });
    },
    stop: async (id) => running.get(id)?.stop.abort(),
    isRunning: async (id) => running.has(id),
    resume: () => close().then(rounds.start),
    endRounds: () => rounds.stop().then(() => deleteTrees([roundsDirOf(store)])),
    close,
  };
}

/** Enforces a build's limit of memory, and ends all processes of the step. */
async function runStep(
  { argv, clock, nodeBase, service }: SnapshotDeps,
  mark: string,
  env: Record<string, string>,
  input: StepInput,
  watch: StepWatch,
): Promise<unknown> {
  const where = { nodeBase, base: servicePaths(nodeBase, service).base, env };
  const [file = '', ...args] = needsIsolation(input) ? await isolate(argv(), input, where) : argv();
  const child = spawn(file, args, { cwd: '/', env, detached: true });
  const { pid } = child;
  const main = pid === undefined ? null : { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() };
  const family: Family = { mark, main, known: [] };
  const result = followStep(child, input, watch);
  const ended = Promise.allSettled([result]);
  try {
    while ((await within(clock, pollMs, ended)) === null) {
      family.known = membersOf(family, scanProcesses());
      const exceeded = exceededLimit(family.known, { memoryBytes: totalmem() / 2, tasks: 1024 });
      if (exceeded !== null) throw new ClusterError('refused', `the step "${input.step}" was killed: ${exceeded.why}`);
    }
    return await result;
  } finally {
    await endFamily(family, () => graceMs, clock);
  }
}
