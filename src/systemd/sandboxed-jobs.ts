/** Runs the staging steps that handle unverified data in sandbox units: a release's self-test, and rsync. */
import { join } from 'node:path';
import { createTail } from '../base/process-output.ts';
import type { RunSandboxed } from '../ports/sandbox.ts';
import { compileVariables, createCacheCollector } from '../release/compile-cache.ts';
import { defaultSelfTestMs, hostFailed, requireSelfTestPassed } from '../release/self-test.ts';
import { type HostPaths, type Sandbox, sandboxOf } from './host-paths.ts';
import { runSandboxed } from './sandbox-client.ts';
import { type Systemctl, systemctl } from './systemctl.ts';

const keptBytes = 4 * 1024;

/**
 * Runs `DIR/index.js self-test` on `node` for the root helper, without privileges, keys or access to the running node.
 * It has its own unit, so operators' commands cannot use up its slots. `run` is the host's runtime directory.
 * Returns the release's compile cache, if it prints one.
 * Throws ClusterError 'self-test-failed', or 'service-manager' if the host could not run the test.
 */
export async function runSandboxedSelfTest(
  dir: string,
  run: string,
  node: string,
  runSystemctl: Systemctl = systemctl,
): Promise<Buffer | null> {
  const kept = createTail(keptBytes);
  const cache = createCacheCollector(kept.add);
  const argv = [node, join(dir, 'index.js'), 'self-test'];
  const request = { argv, cwd: '/', env: compileVariables, timeoutMs: defaultSelfTestMs };
  try {
    const { spawnError, ...ended } = await runSandboxed(sandboxOf(run, 'self-test'), request, {
      onStdout: cache.add,
      onStderr: kept.add,
    });
    if (spawnError !== '') throw hostFailed(`it could not be started: ${spawnError}`);
    requireSelfTestPassed({ ...ended, output: kept.text() }, defaultSelfTestMs);
    return cache.result();
  } finally {
    // The units that this process connected to have its pid in their names. A unit remains if the build suspended its
    // sandbox server. If this stop fails, the unit's time limit stops it.
    const units = ['-0', '_*-0'].map((rest) => `claudecluster-self-test@*-${process.pid}${rest}.service`);
    await runSystemctl(['stop', ...units]).catch(() => undefined);
  }
}

/** The maximum time that a stalled peer can hold a unit. */
const timeoutMs = 3_600_000;

/** Runs rsync in units that can access only releases. */
export function rsyncUnits({ run, package: home }: HostPaths): {
  send: RunSandboxed;
  receive: RunSandboxed;
  front: string[];
} {
  const by =
    (sandbox: Sandbox): RunSandboxed =>
    (argv, cwd, io) =>
      runSandboxed(sandboxOf(run, sandbox), { argv, cwd, env: { LC_ALL: 'C' }, timeoutMs }, io);
  return { send: by('send'), receive: by('receive'), front: [join(home, 'task'), 'to'] };
}
