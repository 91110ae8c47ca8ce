/**
 * Root's work on the releases of one service. Exit codes: 0 success, 1 failure (the reason is logged), 2 usage.
 * - `service-helper.js serve NAME` serves the pending requests.
 * - `service-helper.js watch NAME` watches the deadlines of the open trial.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { lookUpUser } from '../../../host/managers/systemd/as-owner.ts';
import { daemonUser, hostPaths, receivingUser } from '../../../host/managers/systemd/host-paths.ts';
import { importHostRelease } from '../../../host/managers/systemd/import-release.ts';
import { readReleaseRules } from '../../../host/managers/systemd/release-rules.ts';
import { serveQueue } from '../../../host/managers/systemd/request-queue.ts';
import { createRootLog, rootClock } from '../../../host/managers/systemd/root-ports.ts';
import { removeStale } from '../../../release/cleanup.ts';
import { defaultPushBytesMax } from '../../../release/disk-space.ts';
import { prune, removeDirectory } from '../../../release/prune.ts';
import { releasePath, verifyRelease } from '../../../release/store.ts';
import { readEnvFile } from '../../env-file.ts';
import type { ServiceReleases } from '../../guard/deps.ts';
import { applyRequest } from '../../guard/requests.ts';
import { watchTrial } from '../../guard/watch.ts';
import { type ServicePaths, servicePaths, servicesOf } from '../paths.ts';
import { parseQueueRequest, type QueueRequest, type VariablesAnswer } from '../request.ts';
import { createSystemdGuard, type SystemdGuard } from '../unit.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);

function createReleases({ name, base, inbox, events, runDir }: ServicePaths): ServiceReleases {
  return {
    verify: (hash) => verifyRelease(base, hash),
    import(hash) {
      const { diskReserveBytes: reserveBytes, pushBytesMax } = readReleaseRules(host.nodeConfig);
      const users = { owner: lookUpUser(daemonUser), receiver: lookUpUser(receivingUser).uid };
      // A lower limit was already enforced at the push.
      const bytesMax = Math.max(pushBytesMax, defaultPushBytesMax);
      return importHostRelease({ base, from: releasePath(inbox, hash), hash, ...users, bytesMax, reserveBytes });
    },
    async prune(protect) {
      await prune(base, readReleaseRules(host.nodeConfig).keepReleases, protect);
      await removeStale(base);
    },
    async removeAll() {
      if (existsSync(base)) await removeDirectory(base);
      execFileSync(join(host.package, 'service-units'), ['close', name], { timeout: 30_000 });
      for (const dir of [events, runDir]) rmSync(dir, { recursive: true, force: true });
    },
  };
}

async function work(guard: SystemdGuard, request: QueueRequest): Promise<object> {
  if (request.verb !== 'variables') return applyRequest(guard, request).then(() => ({}));
  const { values, problem } = readEnvFile(guard.paths.envFile);
  return { names: Object.keys(values).filter((name) => values[name] !== ''), problem } satisfies VariablesAnswer;
}

async function main([command, name]: string[]): Promise<number> {
  if (name === undefined || (command !== 'serve' && command !== 'watch')) {
    process.stderr.write('usage: service-helper.js serve|watch NAME\n');
    return 2;
  }
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  const paths = servicePaths(host, name);
  const guard = createSystemdGuard(host, paths, createReleases(paths));
  if (command === 'watch') return watchTrial(guard, { log }).then(() => 0);
  const queue = {
    dir: paths.requests,
    run: servicesOf(host.run),
    owner: lookUpUser(daemonUser),
    disk: guard.disk,
    log,
  };
  return (await serveQueue<QueueRequest>({
    ...queue,
    parse: parseQueueRequest,
    work: (request) => work(guard, request),
  }))
    ? 0
    : 1;
}

main(process.argv.slice(2)).then(
  (code) => {
    process.exitCode = code;
  },
  (thrown: unknown) => {
    log(`the service helper failed: ${String(thrown)}`);
    process.exitCode = 1;
  },
);
