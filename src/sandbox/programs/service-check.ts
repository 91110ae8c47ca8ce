/**
 * `service-check.js NAME` runs the `exec` checks and the `quorum` commands of a release for the daemon, which never
 * chooses a command line.
 */

import { createTail } from '../../base/process-output.ts';
import { shorten } from '../../base/shorten.ts';
import { runTask } from '../../base/tasks/run.ts';
import { specOf } from '../../guard/service/files.ts';
import { isReplicaName } from '../../guard/service/replicas.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import type { WhyCode } from '../../ports/services.ts';
import { expandArgv } from '../../services/expand.ts';
import { createNetworkFinder } from '../../services/inner-network.ts';
import { createMask } from '../../services/secrets/mask.ts';
import type { ExecResult } from '../../services/service-host.ts';
import { isSlot } from '../../services/spec.ts';
import { rulesOf } from '../../services/spec-format.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { replicaUnit, servicePaths, serviceUnit } from '../../systemd/service-paths.ts';
import { besideProcess, invocationOf } from '../image/enter.ts';
import { type Launch, prepareLaunch, throughPipe, whyNotLaunchable } from '../launch.ts';
import { createQuorumRunner, isQuorumRequest } from '../quorum-command.ts';

// They describe the daemon's socket, which a check does not get.
for (const key of Object.keys(process.env)) if (key.startsWith('LISTEN_')) delete process.env[key];

const name = process.argv[2] ?? '';
const { base } = servicePaths(hostPaths(), name);
const runQuorumCommand = createQuorumRunner(base, (lines) =>
  process.stdout.write(lines.map((line) => `${line}\n`).join('')),
);

const findInNetwork = createNetworkFinder();

/** By replica. */
const wasFailing = new Map<string | undefined, boolean>();

const failed = (failure: string, whyCode: WhyCode = 'other'): ExecResult => ({ failure, whyCode });

/** Viewers see the result, so the check's output goes only to the log, once per outage. */
async function check(timeoutMs: number, replica: string | undefined): Promise<ExecResult> {
  const launch = prepareLaunch(hostPaths(), name, undefined, replica);
  const { cwd, spec, secrets } = launch;
  if (spec.health.kind !== 'exec') return failed('the running release has no check command');
  const pid = spec.network ? findInNetwork(replica === undefined ? serviceUnit(name) : replicaUnit(name, replica)) : 0;
  if (pid === null) return failed('the process has no network yet');
  const command = expandArgv(spec.health.argv, launch.env, rulesOf(spec));
  const { argv, env } = invocationOf(command, besideProcess(launch, pid), 'direct');
  const why = whyNotLaunchable(argv, launch);
  if (why !== '') return failed(shorten(`cannot be run: ${why}`, 300));
  // Secrets are masked before the output is shortened, so the tail has room for the longest one.
  const output = createTail(128 * 1024);
  const mask = createMask(Object.values(secrets));
  const deps = { base: cwd, ownArgv: ['/usr/bin/claudecluster'], killAfterMs: 100 };
  const status = await runTask(
    deps,
    { argv: throughPipe(argv), env, timeoutMs },
    { onStdout: output.add, onStderr: output.add },
  );
  const failing = status.exitCode !== 0 || status.timedOut;
  const lines =
    failing && !wasFailing.get(replica) ? mask(output.text()).slice(-1_000).split('\n').filter(Boolean).slice(-5) : [];
  for (const line of lines)
    process.stdout.write(`health check${replica && !isSlot(replica) ? ` of ${replica}` : ''}: ${line}\n`);
  wasFailing.set(replica, failing);
  if (!failing) return { failure: '' };
  if (status.timedOut) return failed(`no result within ${timeoutMs} ms`, 'timeout');
  if (status.spawnError !== '') return failed('cannot be run');
  if (status.signal !== null) return failed(`killed by ${status.signal}`);
  if (status.exitCode !== 127) return failed(`exit code ${status.exitCode}`);
  return failed(launch.image ? 'exit code 127: a program was not found in the image' : 'exit code 127', 'no-program');
}

/** This unit has the sandbox of the installed release. Between a directory and an image, that release answers for both. */
function prepareQuorumLaunch(asked: string): Launch {
  const installed = readInstalled(base) ?? asked;
  const isImage = (release: string): boolean => specOf(base, release)?.image !== undefined;
  return prepareLaunch(
    hostPaths(),
    name,
    undefined,
    undefined,
    isImage(asked) === isImage(installed) ? asked : installed,
  );
}

serveOnDemand(async (request) => {
  if (isQuorumRequest(request)) return runQuorumCommand(prepareQuorumLaunch(request.release), request);
  const { timeoutMs, replica } = request as Record<string, unknown>;
  if (replica !== undefined && (typeof replica !== 'string' || !isReplicaName(replica)))
    return failed('no such replica');
  return check(Number(timeoutMs), replica);
});
