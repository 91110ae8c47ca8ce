/** One server with a domain gets Node-RED as a directory and as an image. The workstation builds with buildah. */
import { mkdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildah, buildImage, installing, nodeImage } from '../../../test/apps/support/image-builder.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { nowMs } from '../../../test/support/wait.ts';
import { median } from '../../harness.ts';
import { type App, manyFiles, nodeRed } from './apps.ts';
import type { Choice, Tables } from './compare.ts';
import { deploy, type Run } from './costs.ts';
import { claudecluster } from './methods.ts';
import { count, markdownTable } from './rows.ts';
import { runCommand, type Site, sourceOf, writeVersion } from './site.ts';
import { cpuSeconds } from './usage.ts';

export const imageParts = ['node-red', 'archive', 'large'];

const archive = 'image.tar';
const workdir = '/usr/src/node-red';

/** Writes `target`: the image `base` with one more image layer, which has the directory's files in /app. */
export async function addLayer(base: string, dir: string, target: string): Promise<void> {
  const container = await buildah('from', '--pull-never', base);
  try {
    await buildah('copy', container, dir, '/app');
    await buildah('config', '--workingdir=/app', container);
    await buildah('commit', container, target);
  } finally {
    await buildah('rm', container);
  }
}

/** Node-RED with this many further files in its `node_modules`. */
function nodeRedWith(files: number): App {
  const name = files === 0 ? 'flows' : 'large';
  async function create(dir: string): Promise<void> {
    await nodeRed.create(dir);
    if (files === 0) return;
    const further = join(dir, 'further');
    mkdirSync(further);
    await manyFiles(files).create(further);
    renameSync(further, join(dir, 'node_modules/further'));
  }
  return { ...nodeRed, name, domain: `${name}.test`, create };
}

/** Gives the workstation an image like the one that Node-RED publishes. Returns its name and size. */
async function loadBaseImage({ desk }: Site, app: App): Promise<{ base: string; bytes: number }> {
  const dockerfile = `FROM ${await nodeImage()}\n${installing(['git', 'curl'])}\nCOPY . ${workdir}\n`;
  const context = tempDir('node-red');
  try {
    await app.create(context);
    const base = await buildImage(`bench-${app.name}`, dockerfile, context);
    const file = join(desk.root, 'root', archive);
    await buildah('push', base, `docker-archive:${file}:${base}`);
    const bytes = statSync(file).size;
    await desk.ok(['buildah', 'pull', `docker-archive:/root/${archive}`], { timeoutMs: 900_000 });
    rmSync(file);
    return { base, bytes };
  } finally {
    removeDir(context);
  }
}

/** A project of one Dockerfile and the flows. Its name keeps the builder from finding another project's step in its cache. */
function asImage(app: App, base: string, suffix: string, image: object): App {
  const name = `${app.name}-${suffix}`;
  const domain = `${name}.test`;
  const dockerfile = `FROM ${base}\nWORKDIR ${workdir}\nLABEL project=${name}\nCOPY flows.json .\n`;
  return {
    ...app,
    name,
    domain,
    manifest: () => ({ image, run: app.run, domain, health: '/healthz', drain: '0s', settle: '0s' }),
    async create(dir) {
      writeFileSync(join(dir, 'Dockerfile'), dockerfile);
      writeFileSync(join(dir, '.dockerignore'), `${archive}\n`);
    },
  };
}

interface Time {
  seconds: number;
  cpuSeconds: number;
}

async function build(site: Site, app: App): Promise<Time> {
  const argv = ['buildah', 'build', '--layers', '--format=docker', '--force-rm', '--tag', app.name, sourceOf(app)];
  const beganMs = nowMs();
  const cpuBefore = cpuSeconds([site.desk]);
  const { code, stderr } = await runCommand(site, argv);
  if (code !== 0) throw new Error(`${argv.join(' ')}: exit code ${code}\n${stderr}`);
  return { seconds: (nowMs() - beganMs) / 1_000, cpuSeconds: cpuSeconds([site.desk]) - cpuBefore };
}

/** The user builds and exports the image, which is not measured. */
function asArchive(site: Site, app: App): App {
  async function change(dir: string, version: number): Promise<void> {
    await app.change(dir, version);
    await build(site, app);
    rmSync(join(dir, archive), { force: true });
    await site.desk.ok(['buildah', 'push', app.name, `docker-archive:${join(sourceOf(app), archive)}`]);
  }
  return { ...app, change };
}

interface Way {
  label: string;
  /** The first is that of the first version. */
  times: Time[];
  next(version: number): Promise<Time>;
}

function deploying(label: string, run: Run): Way {
  async function next(version: number): Promise<Time> {
    if (version === 1) {
      await claudecluster.add(run.site, run.app);
      await run.site.desk.ok(['rm', '-rf', '/root/.cache/claudecluster/image-layers']);
    }
    return deploy(run, version);
  }
  return { label, times: [], next };
}

function building(site: Site, app: App): Way {
  async function next(version: number): Promise<Time> {
    await writeVersion(site, app, version);
    const time = await build(site, app);
    console.error(`  ${app.name}: ${time.seconds.toFixed(2)} s`);
    return time;
  }
  return { label: '`buildah build` alone', times: [], next };
}

const secondsText = (seconds: number | undefined): string => `${seconds?.toFixed(1)} s`;

/** @param builder its time is taken off each round's before the comparison with the directory */
function rowOf({ label, times }: Way, directory?: Way, builder?: Way): string[] {
  const [first, ...changes] = times;
  const inRound = (way: Way | undefined, at: number): number => way?.times[at + 1]?.seconds ?? 0;
  const ratios = changes.map(({ seconds }, at) => (seconds - inRound(builder, at)) / inRound(directory, at));
  const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
  return [
    label,
    secondsText(median(changes.map(({ seconds }) => seconds))),
    directory === undefined ? '' : `${median(ratios).toFixed(2)} x (${range})`,
    secondsText(median(changes.map(({ cpuSeconds }) => cpuSeconds))),
    secondsText(first?.seconds),
  ];
}

async function measureRows(site: Site, choice: Choice, files: number): Promise<string[][]> {
  const app = nodeRedWith(files);
  const { base, bytes } = await loadBaseImage(site, app);
  const runs: Run[] = [];
  function wayOf(label: string, one: App): Way {
    const run = { ...choice, site, method: claudecluster, app: one };
    runs.push(run);
    return deploying(label, run);
  }
  const dockerfile = 'Dockerfile';
  const title = files === 0 ? 'Node-RED' : `With ${count(files)} more files`;
  const directory = wayOf(`**${title}** as a directory`, app);
  const builder = building(site, asImage(app, base, 'alone', {}));
  const built = [wayOf(`a Dockerfile of ${(bytes / 1e6).toFixed(0)} MB`, asImage(app, base, 'built', { dockerfile }))];
  const archived: Way[] = [];
  if (files === 0 && choice.parts.includes('archive')) {
    built.push(wayOf('the same with `readOnly`', asImage(app, base, 'read-only', { dockerfile, readOnly: true })));
    archived.push(wayOf('its finished archive', asArchive(site, asImage(app, base, 'archive', { archive }))));
  }
  const changes = files === 0 ? choice.runs : Math.min(choice.runs, 3);
  // They take turns, because the speed of a virtual machine drifts.
  for (let version = 1; version <= changes + 1; version += 1) {
    for (const way of [directory, builder, ...built, ...archived]) way.times.push(await way.next(version));
  }
  for (const run of runs) await claudecluster.remove(site, run.app);
  return [
    rowOf(directory),
    rowOf(builder),
    ...built.map((way) => rowOf(way, directory, builder)),
    ...archived.map((way) => rowOf(way, directory)),
  ];
}

export async function compareWithImage(site: Site, choice: Choice): Promise<Tables> {
  await claudecluster.prepare?.(site);
  const rows = [
    ...(choice.parts.includes('node-red') ? await measureRows(site, choice, 0) : []),
    ...(choice.parts.includes('large') ? await measureRows(site, choice, choice.files) : []),
  ];
  const head = ['', 'one changed line', 'without the build, against the directory', 'processor time', 'first time'];
  return { figures: markdownTable(head, rows) };
}
