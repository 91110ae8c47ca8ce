/** Finds and runs docker, podman or buildah on this machine. */

import { execFile, spawn } from 'node:child_process';
import { promisify } from 'node:util';
import { errno, quietly } from '../../base/files.ts';
import { describeTimeout, programLimitMs } from '../../base/program-limit.ts';
import { onTermination } from '../../base/termination.ts';
import { ClusterError } from '../../errors.ts';
import { clean } from '../render/text.ts';
import type { BuildView } from './build.ts';
import { createBuildLog } from './build-log.ts';

const programs = ['docker', 'podman', 'buildah'];

export interface Builder {
  program: string;
  env: NodeJS.ProcessEnv;
}

export type IfKnown = (flag: string, ...values: string[]) => string[];

/** Returns the output of a command that normally answers at once. */
export async function ask({ program, env }: Builder, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { env, timeout: programLimitMs, windowsHide: true })).stdout;
}

/** Returns the first builder that answers. Throws ClusterError 'refused' or 'usage'. */
export async function findBuilder(env: NodeJS.ProcessEnv): Promise<Builder> {
  const chosen = env.CLAUDECLUSTER_BUILDER;
  if (chosen && !programs.includes(chosen))
    throw new ClusterError('usage', `CLAUDECLUSTER_BUILDER is ${clean(chosen)}`, {
      wanted: 'docker, podman or buildah',
    });
  const problems: string[] = [];
  for (const program of chosen ? [chosen] : programs) {
    // An attestation would be a second image in the archive.
    const builder = { program, env: { ...env, BUILDX_NO_DEFAULT_ATTESTATIONS: '1' } };
    try {
      // Unlike --version, this also asks a daemon or a virtual machine.
      await ask(builder, 'version');
      return builder;
    } catch (thrown) {
      const why = describeTimeout(thrown) ?? String(thrown).trim().split('\n').at(-1) ?? '';
      problems.push(errno(thrown) === 'ENOENT' ? `${program} is not installed` : `${program}: ${clean(why)}`);
    }
  }
  throw new ClusterError('refused', 'this machine cannot build a Dockerfile', {
    seen: problems.join('\n'),
    next: 'install or start docker, podman or buildah. Or build elsewhere, and deploy an archive (`image: {archive: shop.tar}`) or a reference (`image: registry.example.com/shop:1.4`, or --image REF)',
  });
}

/** Returns how the command failed, or null. It ends with this process, and when the signal aborts. */
export async function run(
  { program, env }: Builder,
  args: string[],
  cwd: string,
  { output, signal }: Pick<BuildView, 'output' | 'signal'>,
): Promise<{ seen: string; evidence: string[] } | null> {
  signal?.throwIfAborted();
  // The programs of a step can outlive buildah, so the builder gets a process group.
  const detached = process.platform !== 'win32';
  const child = spawn(program, args, { cwd, env, detached, stdio: ['ignore', 'pipe', 'pipe'], windowsHide: true });
  const stop = (): void => quietly(() => (detached && child.pid ? process.kill(-child.pid) : child.kill()));
  const cancel = onTermination(stop);
  signal?.addEventListener('abort', stop);
  const ended = new Promise<string | null>((done) => {
    child.once('error', ({ message }) => done(message));
    child.once('close', (code, name) => done(code === 0 ? null : (name ?? `exit code ${code}`)));
  });
  const follow = async (stream: AsyncIterable<Buffer>): Promise<string[]> => {
    const log = createBuildLog();
    for await (const chunk of stream) await output(log.add(chunk));
    await output(log.end());
    return log.last();
  };
  const [seen, stdout, stderr] = await Promise.all([ended, follow(child.stdout), follow(child.stderr)]).finally(() => {
    cancel();
    signal?.removeEventListener('abort', stop);
  });
  return seen === null ? null : { seen, evidence: [...stdout, ...stderr] };
}

/** Returns a function that gives a flag with its values if the command has it, and otherwise nothing. Never rejects. */
export async function flagsOf(builder: Builder, command: string): Promise<IfKnown> {
  const help = await ask(builder, command, '--help').catch(() => '');
  return (flag, ...values) => (help.includes(` ${flag} `) ? [flag, ...values] : []);
}
