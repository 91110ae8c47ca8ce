/** Builds a Dockerfile on this machine with docker, podman or buildah. */

import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { errno } from '../../base/files.ts';
import { temporaryRoot } from '../../base/temporary-root.ts';
import { onTermination, removeOnTermination } from '../../base/termination.ts';
import { userCache } from '../../base/user-cache.ts';
import { ClusterError } from '../../errors.ts';
import { imagePlatformOf } from '../../ports/images.ts';
import { ownIgnoreFileOf } from '../../project/image/dockerfile.ts';
import type { DockerfileBuild } from '../../project/image/image-source.ts';
import type { BuiltImage } from '../../project/image/open-image.ts';
import { linesOfFailure } from '../../services/failure-lines.ts';
import type { Context } from '../context.ts';
import { clean } from '../render/text.ts';
import type { BuildView } from './build.ts';
import { ask, type Builder, findBuilder, flagsOf, type IfKnown, run } from './builder.ts';
import { diskAdvice, openBuiltImage } from './export-image.ts';
import { secondsText } from './words.ts';

export interface ImageRequest extends Omit<DockerfileBuild, 'kind' | 'pack'> {
  service: string;
  rebuild: boolean;
}

const imageOf = (service: string): string => `localhost/claudecluster/${service}`;

/** @param ifKnown for `build`. Versions differ, and `docker` may be Buildx, the legacy builder or podman */
function buildArguments(request: ImageRequest, tag: string, ifKnown: IfKnown): string[] {
  const { service, path, context, target, args, arch, rebuild } = request;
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

/** Returns the IDs of the images of its steps. */
async function build(
  { clock }: Pick<Context, 'clock'>,
  builder: Builder,
  request: ImageRequest,
  tag: string,
  view: BuildView,
): Promise<string[]> {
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
  const ifKnown = await flagsOf(builder, 'build');
  const failure = await run(builder, buildArguments(request, tag, ifKnown), context, { ...view, output });
  const durationMs = Math.round(clock.nowMs() - startedMs);
  view.record({ state: failure ? 'failed' : 'built', nodeId: null, durationMs });
  if (failure) {
    await replaceImages(builder, service, steps, null).catch(() => undefined);
    const next = adviseOnBuild(linesOfFailure(failure.evidence).join('\n'), builder.program, arch);
    const message = `${builder.program} could not build ${clean(basename(path))}`;
    throw new ClusterError('release-invalid', message, { ...failure, next });
  }
  await view.say(`Built the image in ${secondsText(durationMs)}.`);
  return steps;
}

/** Builds the image, and keeps it until `use` has ended. Throws ClusterError 'refused', 'release-invalid' or 'disk'. */
export async function withBuiltImage<T>(
  ctx: Pick<Context, 'clock' | 'env'>,
  request: ImageRequest,
  view: BuildView,
  use: (image: BuiltImage) => Promise<T>,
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
  let replacing: Promise<void> | undefined;
  try {
    const steps = await build(ctx, builder, request, tag, view);
    replacing = replaceImages(builder, request.service, steps, tag).catch(() => undefined);
    return await use(await openBuiltImage(builder, tag, dir, view));
  } finally {
    await replacing;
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
