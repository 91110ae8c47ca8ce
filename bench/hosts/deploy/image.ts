/** One server with a domain gets the same application as a directory, and as the archive of an image. */
import { mkdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { buildah, nodeImage } from '../../../test/apps/support/image-builder.ts';
import { type App, nodeRed, shop } from './apps.ts';
import type { Choice, Tables } from './compare.ts';
import { type Costs, measureCosts, measureInTurns, type Run } from './costs.ts';
import { claudecluster, withApp } from './methods.ts';
import { costRows, markdownTable } from './rows.ts';
import { type Site, sourceOf } from './site.ts';

interface Subject {
  title: string;
  app: App;
}

const archive = 'image.tar';
const served = { domain: 'shop.test', ready: 60, drain: 0 };
const subjects: Record<string, Subject> = {
  small: { title: 'A small web server', app: { ...shop, ...served } },
  'node-red': { title: 'Node-RED', app: { ...nodeRed, ...served } },
};

export const imageParts = Object.keys(subjects);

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

const unchangingOf = (name: string): string => `localhost/bench-${name}`;

/** As in a usual Dockerfile, the dependencies have their own image layer, which a change leaves alone. */
function asImage(app: App, readOnly: boolean): App {
  const name = `${app.name}-${readOnly ? 'read-only' : 'image'}`;
  const domain = `${name}.test`;
  const unchanging = unchangingOf(name);
  const { run } = app;
  return {
    ...app,
    name,
    domain,
    manifest: () => ({ image: { archive, readOnly }, run, domain, health: '/healthz', drain: '0s', settle: '0s' }),
    async create(dir) {
      const files = join(dir, 'files');
      mkdirSync(files);
      await app.create(files);
      await addLayer(await nodeImage(), files, unchanging);
      rmSync(files, { recursive: true });
    },
    async change(dir, version) {
      const files = join(dir, 'files');
      mkdirSync(files, { recursive: true });
      await app.change(files, version);
      rmSync(join(dir, archive), { force: true });
      await addLayer(unchanging, files, `docker-archive:${join(dir, archive)}`);
    },
  };
}

async function measureRows(site: Site, choice: Choice, { title, app }: Subject): Promise<(string | undefined)[][]> {
  const runOf = (one: App): Run => ({ ...choice, site, method: claudecluster, app: one });
  const imageApp = asImage(app, false);
  const readOnlyApp = asImage(app, true);
  const directory = await withApp(runOf(app), measureCosts);
  const [image, readOnly] = await withApp(runOf(imageApp), (one) =>
    withApp(runOf(readOnlyApp), (other) => measureInTurns(one, other)),
  );
  await buildah('rmi', unchangingOf(imageApp.name), unchangingOf(readOnlyApp.name));
  const { size } = statSync(join(site.desk.root, sourceOf(imageApp), archive));
  const disk = ({ changeDiskBytes }: Costs): string => `${(changeDiskBytes / 1e6).toFixed(1)} MB`;
  const headline = `**${title}, an image of ${(size / 1e6).toFixed(0)} MB**: one changed file`;
  const ofReadOnly = costRows(headline, readOnly, directory).map(([, cell]) => cell);
  return [
    ...costRows(headline, image, directory).map((row, at) => row.toSpliced(2, 0, ofReadOnly[at])),
    ["the server's disk for one changed file", disk(image), disk(readOnly), disk(directory)],
  ];
}

export async function compareWithImage(site: Site, choice: Choice): Promise<Tables> {
  await claudecluster.prepare?.(site);
  const rows = [];
  for (const [part, subject] of Object.entries(subjects)) {
    if (choice.parts.includes(part)) rows.push(...(await measureRows(site, choice, subject)));
  }
  return { figures: markdownTable(['', 'image', 'read-only image', 'directory'], rows) };
}
