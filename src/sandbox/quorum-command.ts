/** Runs the `status` and `stepDown` commands of a release, as the service's user and inside its sandbox. */

import { randomUUID } from 'node:crypto';
import { isBuildHash } from '../base/build-hash.ts';
import { createTail } from '../base/process-output.ts';
import { shorten } from '../base/shorten.ts';
import { fieldsOf, isRecord } from '../base/strict-fields.ts';
import { runTask } from '../base/tasks/run.ts';
import type { MemberStatus } from '../ports/quorum.ts';
import { readMembers } from '../services/assignment.ts';
import { expandArgv } from '../services/expand.ts';
import { endFamily, markVariable } from '../services/process-tracking.ts';
import { createMask } from '../services/secrets/mask.ts';
import { type QuorumRequest, type QuorumResult, quorumLimitsMs } from '../services/service-host.ts';
import { rulesOf } from '../services/spec-format.ts';
import { rootClock } from '../systemd/program-ports.ts';
import { invocationOf } from './image/enter.ts';
import { type Launch, throughPipe, whyNotLaunchable } from './launch.ts';

/** A `status` that prints more is killed. */
const statusBytesMax = 64 * 1024;
/** Secrets are masked before the output is shortened, so the tail has room for the longest one. */
const tailBytes = 128 * 1024;
const linesKept = 20;
const linesLogged = 5;
const lineLengthKept = 500;

export const noResult = (problem: string): QuorumResult => ({ status: null, problem, output: [] });

export const isQuorumRequest = (value: unknown): value is QuorumRequest =>
  isRecord(value) &&
  isBuildHash(value.release) &&
  (value.command === 'status' || (value.command === 'stepDown' && typeof value.to === 'string'));

/** Returns the status, or what is wrong with the text. Viewers see that, so it quotes nothing. */
export function parseStatus(text: string): MemberStatus | string {
  const example = '{"leader": false, "caughtUp": true}';
  if (text.trim() === '') return `it printed nothing to standard output; print an object such as ${example}`;
  const fields = fieldsOf(text.trim());
  if (fields === null) return `it did not print exactly one JSON object, such as ${example}`;
  const { leader, caughtUp, mayStop, lag = null, ...others } = fields;
  // A misspelled `mayStop` must not read as permission.
  if (Object.keys(others).length > 0) return 'it printed a field other than "leader", "caughtUp", "mayStop" and "lag"';
  const notBoolean = (name: string): string => `"${name}" must be true or false, without quotes`;
  if (typeof leader !== 'boolean') return notBoolean('leader');
  if (typeof caughtUp !== 'boolean') return notBoolean('caughtUp');
  if (mayStop !== undefined && typeof mayStop !== 'boolean') return notBoolean('mayStop');
  if (lag !== null && (typeof lag !== 'number' || !Number.isFinite(lag))) return '"lag" must be a number or null';
  // The difference of two positions that were read one after the other can be negative.
  return {
    leader,
    caughtUp,
    ...(mayStop !== undefined && { mayStop }),
    ...(lag !== null && { lag: Math.max(0, lag) }),
  };
}

/**
 * Returns a function that runs one command in the launch of the request's release. It logs each `stepDown`, and the
 * first failure of `status` in each outage.
 * @param base the service's base directory
 */
export function createQuorumRunner(base: string, log: (lines: string[]) => void, limitsMs = quorumLimitsMs) {
  let wasFailing = false;
  return async (launch: Launch, request: QuorumRequest): Promise<QuorumResult> => {
    const { command } = request;
    const result = await runCommand(base, launch, request, limitsMs[command]);
    const { problem, output } = result;
    const outcome = problem === '' ? 'succeeded' : `failed: ${problem}`;
    if (command === 'stepDown' || (problem !== '' && !wasFailing))
      log([...output.slice(-linesLogged).map((line) => `${command}: ${line}`), `${command} ${outcome}`]);
    if (command === 'status') wasFailing = problem !== '';
    return result;
  };
}

async function runCommand(
  base: string,
  launch: Launch,
  request: QuorumRequest,
  timeoutMs: number,
): Promise<QuorumResult> {
  const { cwd, spec, secrets } = launch;
  const written = spec.quorum?.[request.command];
  if (written === undefined) return noResult(`release ${spec.version} has no quorum.${request.command}`);
  const isStatus = request.command === 'status';
  const successor = isStatus ? undefined : readMembers(base).find(({ nodeId }) => nodeId === request.to);
  if (!isStatus && successor === undefined) return noResult('this host does not know the successor as a member');
  const mark = `${base}/quorum/${randomUUID()}`;
  const env: Launch['env'] = {
    ...launch.env,
    ...(successor && { CLAUDECLUSTER_SUCCESSOR: successor.nodeId, CLAUDECLUSTER_SUCCESSOR_ADDRESS: successor.host }),
    [markVariable]: mark,
  };
  const argv = [...expandArgv(written, env, rulesOf(spec)), ...(successor ? [successor.nodeId] : [])];
  const why = whyNotLaunchable(argv, launch);
  if (why !== '') return noResult(shorten(`cannot be run: ${why}`, 300));

  const [stdout, stderr] = [createTail(tailBytes), createTail(tailBytes)];
  const tooMuch = new AbortController();
  let bytes = 0;
  const collect = (tail: typeof stdout) => (chunk: Uint8Array) => {
    tail.add(chunk);
    bytes += chunk.length;
    if (isStatus && bytes > statusBytesMax) tooMuch.abort();
  };
  const invocation = invocationOf(argv, { ...launch, env }, 'direct');
  const { exitCode, signal, timedOut, spawnError } = await runTask(
    { base: cwd, ownArgv: [], killAfterMs: 100 },
    { argv: throughPipe(invocation.argv, { separate: true }), env: invocation.env, timeoutMs },
    { onStdout: collect(stdout), onStderr: collect(stderr), signal: tooMuch.signal },
  );
  // Programs such as `timeout` leave the process group, and would pile up.
  if (timedOut || tooMuch.signal.aborted) await endFamily({ mark, main: null, known: [] }, () => 0, rootClock);

  const mask = createMask(Object.values(secrets));
  const lines = [stdout, stderr].flatMap((tail) => mask(tail.text()).split('\n').filter(Boolean));
  const output = lines.slice(-linesKept).map((line) => line.slice(-lineLengthKept));
  const failed = (problem: string): QuorumResult => ({ status: null, problem, output });
  if (tooMuch.signal.aborted) return failed(`it printed more than ${statusBytesMax / 1024} KiB`);
  if (timedOut) return failed(`no result within ${timeoutMs / 1_000}s`);
  if (spawnError !== '') return failed('cannot be run');
  if (exitCode !== 0) return failed(signal === null ? `exit code ${exitCode}` : `killed by ${signal}`);
  const status = isStatus ? parseStatus(stdout.text()) : null;
  return typeof status === 'string' ? failed(status) : { status, problem: '', output };
}
