/** Finds out what the host offers to services, for the heartbeat. Clients check a release against it before the upload. */
import { readFile, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../ports/clock.ts';
import type { Platform } from '../ports/membership.ts';
import { askVersion, fileStamp, lookUp } from './etcd/find.ts';

/** The files are compared this often, so that an upgrade of the host shows without a restart. */
const recheckMs = 60_000;
const programVersion = /\d{1,4}\.\d{1,4}\.\d{1,4}/;
const libcVersion = /\d{1,4}\.\d{1,4}/;

/**
 * Returns a reader that never waits and never throws. It needs no timer, and runs a program only when its file has
 * changed. The reader returns undefined until the first check has ended.
 * @param paths the PATH of services. Only on an installed host, that of releases for Node.js 26 differs.
 */
export function watchPlatform(
  clock: Pick<Clock, 'nowMs'>,
  { path, path26 }: { path: string; path26?: string },
  python = '/usr/bin/python3',
): () => Platform | undefined {
  const programs = Object.entries({
    node: watchVersion('node', path),
    ...(path26 !== undefined && { node26: watchVersion('node', path26) }),
    python: watchVersion(python, path),
    go: watchVersion('go', path, programVersion, readGoVersion),
    ruby: watchVersion('ruby', path),
    libc: watchVersion('ldd', path, libcVersion),
  });
  let platform: Platform | undefined;
  let checkedMs = Number.NEGATIVE_INFINITY;
  const check = async (): Promise<void> => {
    checkedMs = clock.nowMs();
    const found = await Promise.all(
      programs.map(async ([name, versionOf]) => [name, await versionOf().catch(() => undefined)]),
    );
    platform = { arch: process.arch, ...Object.fromEntries(found.filter(([, version]) => version)) };
  };
  const findToolchains = (): string => [python, 'go', 'ruby'].map((program) => lookUp(program, path, '/')).join();
  let before = findToolchains();
  void check();
  return () => {
    // `setup` and a restore install them right before a deployment.
    const now = findToolchains();
    if (now !== before || clock.nowMs() - checkedMs >= recheckMs) void check();
    before = now;
    return platform;
  };
}

/** `go version` may download a compiler, and writes telemetry. */
const readGoVersion: typeof askVersion = async (file) => ({
  text: await readFile(join(await realpath(file), '../../VERSION'), 'utf8'),
});

function watchVersion(
  program: string,
  path: string,
  pattern = programVersion,
  ask = askVersion,
): () => Promise<string | undefined> {
  let known: { stamp: string; version: string } | undefined;
  return async () => {
    const file = lookUp(program, path, '/');
    if (file === null) return undefined;
    const stamp = fileStamp(file);
    if (known?.stamp === stamp) return known.version;
    const answer = await ask(file);
    const [version] = ('text' in answer && pattern.exec(answer.text)) || [];
    // A program may fail in the middle of an upgrade, so a failure is not remembered.
    if (version !== undefined) known = { stamp, version };
    return version;
  };
}
