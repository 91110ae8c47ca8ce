/**
 * The files that the guard exchanges with the script `service-event`, one line of words each. Only root writes them.
 * - plan: the guard's choice for the next start
 * - started, ended: what systemd did
 * - requested: the current stop is ours
 * - retiring: root's queue has stopped the slot, and no job of systemd will run its guard
 * - marked: the release last announced in the journal
 * - held: the port that systemd holds for the service
 * - job, job-stopped: the job whose result is not recorded yet, and the last one that we stopped
 * - stop: the first signal of a stop, the ms until the other processes get SIGTERM, and after a drain those until SIGKILL.
 *   `service-stop` reads it
 * - unit: the adopted unit that runs the service
 */

import { existsSync, lstatSync, readlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { orElse, readTextOrNull } from '../base/files.ts';
import type { ServiceExit } from '../guard/service/start/exit.ts';
import type { StartPlan } from '../guard/service/start/start.ts';
import type { OutOfMemory } from '../ports/services.ts';
import type { JobStatus } from '../services/messages.ts';
import { killedForMemory } from '../services/out-of-memory.ts';
import type { BuildEnd } from '../services/service-host.ts';
import { buildEvent, buildUnit, runEvent, runUnit, type ServicePaths } from './service-paths.ts';

export interface UnitStart {
  invocation: string;
  /** It equals `invocation` if the service started without its guard. */
  incarnation: string;
  release: string;
  uid: number | null;
  /** null while it runs. */
  exit: ServiceExit | null;
}

type EventName =
  'plan' | 'started' | 'ended' | 'requested' | 'retiring' | 'marked' | 'held' | 'job' | 'job-stopped' | 'stop' | 'unit';

export const eventFile = (events: string, name: EventName): string => join(events, name);

const wordsOf = (path: string): string[] => (readTextOrNull(path) ?? '').trim().split(' ');

/** The first word of the file, or '' if it is missing. */
export const readEvent = (events: string, name: EventName): string => wordsOf(eventFile(events, name))[0] ?? '';

export const readHeldPort = (events: string): number | null => Number(readEvent(events, 'held')) || null;

export const parseUid = (text = ''): number | null => (/^\d+$/.test(text) ? Number(text) : null);

/** The version is untrusted and becomes part of a journal entry. */
export function formatPlan({ incarnation, release, run }: StartPlan): string {
  return run === null
    ? `${incarnation} none\n`
    : `${incarnation} ${release} ${run.spec.version.replace(/\p{C}/gu, '?')}\n`;
}

/** Returns the start that followed the guard's latest run, or null if there was none. */
export function readUnitStart(events: string): UnitStart | null {
  const [invocation = '', incarnation = '', release, uid] = wordsOf(eventFile(events, 'started'));
  if (!isBuildHash(release)) return null;
  const [ended, ...status] = wordsOf(eventFile(events, 'ended'));
  const exit = ended === invocation ? { ...parseExit(status), incarnation } : null;
  return { invocation, incarnation, release, uid: parseUid(uid), exit };
}

/** Reads the word that `service-memory` prints. An adopted unit has none. */
export function parseMemory(word = ''): OutOfMemory {
  const limitBytes = Number(/^memory=(\d+)$/.exec(word)?.[1]);
  return limitBytes > 0 ? { cause: 'limit', limitBytes } : { cause: word === 'memory=host' ? 'host' : 'unknown' };
}

/** After `how` come systemd's SERVICE_RESULT, EXIT_CODE and EXIT_STATUS, then the word about memory or two times in µs. */
function parseExit([how, result, code, status, ...details]: string[]): ServiceExit {
  const exitCode = code === 'exited' ? Number(status) : null;
  const signal = code === 'killed' || code === 'dumped' ? `SIG${status}` : null;
  if (how === 'requested' || how === 'by-hand')
    return { how, exitCode, signal, ...(result === 'timeout' && { timedOut: true }) };
  const msOf = (name: string): number => Number(details.find((one) => one.startsWith(name))?.split('=')[1]) / 1_000;
  const ranMs = msOf('ExecMainExit') - msOf('ExecMainStart');
  return {
    how: 'itself',
    exitCode,
    signal,
    ...(ranMs > 0 && { ranMs }),
    ...(result === 'oom-kill' && killedForMemory(parseMemory(details[0]))),
  };
}

/** See `ServiceHost.buildEnd`. `service-build` writes `disk`, or systemd's result, the memory limit and perhaps `host`. */
export function readBuildEnd(paths: ServicePaths, id: string): BuildEnd | null {
  const text = orElse(() => readTextOrNull(buildEvent(paths, id, 'ended')), null);
  if (text === null) return null;
  const [result, limit, whose] = text.trim().split(' ');
  if (result === 'disk' || result === 'timeout') return { cause: result };
  if (whose === 'host') return { cause: 'host-memory' };
  if (result === 'oom-kill') return { cause: 'memory', limitBytes: Number(limit) };
  const why = result === 'success' ? 'it was stopped' : `it failed (${result})`;
  return { cause: 'other', why: `${why}; see journalctl -u ${buildUnit(paths, id)}` };
}

/** systemd keeps a link here for each unit, from the start of its first command until the end of its last. */
export const invocationsOf = ({ dropIns }: Pick<ServicePaths, 'dropIns'>): string =>
  join(dirname(dirname(dropIns)), 'units');

/** A unit without one may still have a job, or wait for its automatic restart. */
export const hasInvocation = (paths: Pick<ServicePaths, 'dropIns'>, unit: string): boolean =>
  orElse(
    () => lstatSync(join(invocationsOf(paths), `invocation:${unit}`), { throwIfNoEntry: false }) !== undefined,
    false,
  );

/** Returns the id of the unit's current start, or null. */
export const readInvocation = (paths: Pick<ServicePaths, 'dropIns'>, unit: string): string | null =>
  orElse(() => readlinkSync(join(invocationsOf(paths), `invocation:${unit}`)), null);

/** It spares the daemon a request to root, so false proves nothing. */
export const isRunActive = (paths: ServicePaths, id: string): boolean =>
  !existsSync(runEvent(paths, id, 'ended')) && hasInvocation(paths, runUnit(paths, id));

export type JobOutput = Pick<JobStatus, 'lines' | 'lineCount' | 'evidence' | 'database'>;
