/** Builds a Dockerfile on this machine with docker, podman or buildah, and exports the image as an archive. */

import { execFile, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { errno, quietly } from '../../base/files.ts';
import { describeTimeout, programLimitMs } from '../../base/program-limit.ts';
import { temporaryRoot } from '../../base/temporary-root.ts';
import { onTermination, removeOnTermination } from '../../base/termination.ts';
import { userCache } from '../../base/user-cache.ts';
import { ClusterError } from '../../errors.ts';
import { imagePlatformOf } from '../../ports/images.ts';
import { ownIgnoreFileOf } from '../../project/image/dockerfile.ts';
import type { DockerfileBuild } from '../../project/image/image-source.ts';
import { linesOfFailure } from '../../services/failure-lines.ts';
import type { Context } from '../context.ts';
import { clean } from '../render/text.ts';
import type { BuildView } from './build.ts';
import { createBuildLog } from './build-log.ts';
import { secondsText } from './words.ts';

const programs = ['docker', 'podman', 'buildah'];
const archiveName = 'image.tar';

interface Builder {
  program: string;
  env: NodeJS.ProcessEnv;
}

export interface ImageRequest extends Omit<DockerfileBuild, 'kind' | 'pack'> {
  service: string;
  rebuild: boolean;
}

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
async function run(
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

const imageOf = (service: string): string => `localhost/claudecluster/${service}`;

/** @param help that of `build`. Versions differ, and `docker` may be Buildx, the legacy builder or podman */
function buildArguments(request: ImageRequest, tag: string, help: string): string[] {
  const { service, path, context, target, args, arch, rebuild } = request;
  const ifKnown = (flag: string, ...value: string[]): string[] => (help.includes(` ${flag} `) ? [flag, ...value] : []);
  return [
    ['build', '--file', path, '--tag', tag, '--tag', imageOf(service)],
    // Without this cache, `--plan` would get another release than its dry run.
    ifKnown('--layers'),
    // A builder in a container would keep the image to itself.
    ifKnown('--load'),
    // The OCI format ignores SHELL.
    ifKnown('--format', 'docker'),
    ifKnown('--force-rm'),
    // BuildKit finds that file itself, and older versions of podman and buildah do not.
    existsSync(ownIgnoreFileOf(path)) ? ifKnown('--ignorefile', ownIgnoreFileOf(path)) : [],
    arch === undefined ? [] : ['--platform', imagePlatformOf(arch)],
    target === undefined ? [] : ['--target', target],
    ...Object.entries(args).map(([name, value]) => ['--build-arg', `${name}=${value}`]),
    rebuild ? ['--no-cache'] : [],
    [context],
  ].flat();
}

/** Podman, buildah and the legacy builder cache each step as an image, and print at least this much of its ID. */
const idLength = 11;

const idsIn = (text: string): string[] => (text.match(/^[0-9a-f]{11,}/gm) ?? []).map((id) => id.slice(0, idLength));

/**
 * Remembers the images of a build. After a success, it removes those of the service's earlier builds, unless they have a
 * name or are still used. A label could not find them, because older builders label only the last stage.
 * @param tag null after a failure
 */
async function replaceImages(builder: Builder, service: string, steps: string[], tag: string | null): Promise<void> {
  const cache = userCache(builder.env);
  if (cache === null) return;
  const file = join(cache, 'built-images', `${service}.${builder.program}`);
  const earlier = idsIn(await readFile(file, 'utf8').catch(() => ''));
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  const remember = (ids: string[]): Promise<void> => writeFile(file, [...new Set(ids)].join('\n'));
  if (tag === null) return remember([...earlier, ...steps]);
  const list = async (which: string): Promise<string[]> => idsIn(await ask(builder, 'images', '--quiet', which));
  const used = [...steps, ...(await list(tag))];
  const unused = (await list('--filter=dangling=true')).filter((id) => earlier.includes(id) && !used.includes(id));
  // A container may keep an image, so the next build tries again.
  await remember([...used, ...unused]);
  if (unused.length > 0) await ask(builder, 'rmi', ...unused);
}

async function build(
  { clock }: Pick<Context, 'clock'>,
  builder: Builder,
  request: ImageRequest,
  tag: string,
  view: BuildView,
): Promise<void> {
  const { service, path, context, arch } = request;
  await view.say(
    clean(`Building ${basename(path)} with ${builder.program}${arch ? ` for ${imagePlatformOf(arch)}` : ''}.`),
  );
  const startedMs = clock.nowMs();
  const steps: string[] = [];
  const output = async (lines: string[]): Promise<void> => {
    for (const [, id = ''] of lines.join('\n').matchAll(/--> (?:Using cache )?([0-9a-f]+)$/gm))
      steps.push(...idsIn(id));
    if (lines.length > 0) await view.output(lines);
  };
  const help = await ask(builder, 'build', '--help').catch(() => '');
  const failure = await run(builder, buildArguments(request, tag, help), context, { ...view, output });
  const durationMs = Math.round(clock.nowMs() - startedMs);
  view.record({ state: failure ? 'failed' : 'built', nodeId: null, durationMs });
  await replaceImages(builder, service, steps, failure ? null : tag).catch(() => undefined);
  if (failure) {
    const next = adviseOnBuild(linesOfFailure(failure.evidence).join('\n'), builder.program, arch);
    const message = `${builder.program} could not build ${clean(basename(path))}`;
    throw new ClusterError('release-invalid', message, { ...failure, next });
  }
  await view.say(`Built the image in ${secondsText(durationMs)}.`);
}

const diskAdvice = 'free disk space there, or set TMPDIR to another directory';

async function exportImage(builder: Builder, tag: string, dir: string, view: BuildView): Promise<void> {
  const args =
    builder.program === 'buildah'
      ? ['push', '--quiet', tag, `docker-archive:${archiveName}`]
      : ['save', '--output', archiveName, tag];
  const failure = await view.meter.during({ verb: 'preparing', subject: "the image's archive" }, () =>
    run(builder, args, dir, { ...view, output: async () => undefined }),
  );
  if (failure === null) return;
  throw new ClusterError('disk', `${builder.program} could not save the image in ${dir}`, {
    ...failure,
    next: diskAdvice,
  });
}

/** Builds the image, and keeps its archive until `use` has ended. Throws ClusterError 'refused', 'release-invalid' or 'disk'. */
export async function withBuiltImage<T>(
  ctx: Pick<Context, 'clock' | 'env'>,
  request: ImageRequest,
  view: BuildView,
  use: (archive: string) => Promise<T>,
): Promise<T> {
  const builder = await findBuilder(ctx.env);
  const root = temporaryRoot(ctx.env);
  const dir = await mkdtemp(join(root, 'claudecluster-image-')).catch((cause: unknown) => {
    throw new ClusterError('disk', `cannot write to ${root}`, { seen: errno(cause), next: diskAdvice }, cause);
  });
  // Another deployment on this machine may move the service's own tag before the export.
  const tag = `${imageOf(request.service)}:${randomBytes(6).toString('hex')}`;
  const cancels = [
    onTermination(() => spawnSync(builder.program, ['rmi', tag], { env: builder.env, timeout: 5_000 })),
    removeOnTermination(dir),
  ];
  try {
    await build(ctx, builder, request, tag, view);
    await exportImage(builder, tag, dir, view);
    return await use(join(dir, archiveName));
  } finally {
    await Promise.allSettled([ask(builder, 'rmi', tag), rm(dir, { recursive: true, force: true })]);
    for (const cancel of cancels) cancel();
  }
}

/** How buildah and podman refuse a relative target of `RUN --mount`, a heredoc, and options such as `COPY --link`. */
const newerSyntax =
  /must be an absolute path|unknown instruction|COPY only supports the|flag provided but not defined/i;

export function adviseOnBuild(output: string, program: string, arch: string | undefined): string {
  if (arch !== process.arch && /exec format error/i.test(output))
    return "install an emulator such as qemu-user-static, or build on a machine with the hosts' architecture";
  if (program !== 'docker' && newerSyntax.test(output))
    return `the Dockerfile may use syntax that this ${program} is too old for. Install a newer one, or build with Docker. No service was changed`;
  return 'correct the error in its output, and deploy again. No service was changed';
}
