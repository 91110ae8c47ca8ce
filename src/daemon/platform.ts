/** Finds out what the host offers to services, for the heartbeat. Clients check a release against it before the upload. */
import { existsSync } from 'node:fs';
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
 * @param path the PATH of services
 */
export function watchPlatform(
  clock: Pick<Clock, 'nowMs'>,
  path: string,
  python = '/usr/bin/python3',
): () => Platform | undefined {
  const programs = [watchVersion('node', path), watchVersion(python, path), watchVersion('ldd', path, libcVersion)];
  let platform: Platform | undefined;
  let checkedMs = Number.NEGATIVE_INFINITY;
  const check = async (): Promise<void> => {
    checkedMs = clock.nowMs();
    const [node, python, libc] = await Promise.all(programs.map((versionOf) => versionOf().catch(() => undefined)));
    platform = { arch: process.arch, ...(node && { node }), ...(python && { python }), ...(libc && { libc }) };
  };
  let hadPython = existsSync(python);
  void check();
  return () => {
    // `setup` and a restore install it right before a deployment.
    const hasPython = existsSync(python);
    if (hasPython !== hadPython || clock.nowMs() - checkedMs >= recheckMs) void check();
    hadPython = hasPython;
    return platform;
  };
}

function watchVersion(program: string, path: string, pattern = programVersion): () => Promise<string | undefined> {
  let known: { stamp: string; version: string } | undefined;
  return async () => {
    const file = lookUp(program, path, '/');
    if (file === null) return undefined;
    const stamp = fileStamp(file);
    if (known?.stamp === stamp) return known.version;
    const answer = await askVersion(file);
    const [version] = ('text' in answer && pattern.exec(answer.text)) || [];
    // A program may fail in the middle of an upgrade, so a failure is not remembered.
    if (version !== undefined) known = { stamp, version };
    return version;
  };
}
