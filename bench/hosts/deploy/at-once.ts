/** One server gets a change of several services at once, against a change of one. All have the default soak. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import type { Host } from '../../../test/hosts/support/host.ts';
import { median } from '../../harness.ts';
import { type App, nodeRed, shop } from './apps.ts';
import type { Choice, Tables } from './compare.ts';
import { measure } from './costs.ts';
import { claudecluster } from './methods.ts';
import { markdownTable, withRatio } from './rows.ts';
import { type Site, sourceOf, versionOn, writeVersion } from './site.ts';

/** Most of a run is the soak, so few runs suffice. */
const subjects = {
  small: { title: 'Five small web servers', app: shop, count: 5, runs: 3 },
  'node-red': { title: 'Five copies of Node-RED', app: nodeRed, count: 5, runs: 1 },
  fifteen: { title: '15 small web servers', app: shop, count: 15, runs: 1 },
};

export const atOnceParts = Object.keys(subjects);

/** Creates `count` services with this application, each under its own domain. */
async function addCopies(site: Site, app: App, count: number): Promise<App[]> {
  const copies = Array.from({ length: count }, (_, at): App => {
    const name = `${app.name}-${at + 1}`;
    const domain = `${name}.test`;
    return { ...app, name, domain, manifest: () => ({ run: app.run, domain, health: '/healthz', overlap: true }) };
  });
  for (const copy of copies) {
    await claudecluster.add(site, copy);
    await writeVersion(site, copy, 1);
    const manifest = join(site.desk.root, sourceOf(copy), 'claudecluster.yaml');
    writeFileSync(manifest, stringify({ ...parse(readFileSync(manifest, 'utf8')), soak: undefined }));
  }
  return copies;
}

/** Returns the seconds until the last of the deployments has ended. Throws unless all of them succeed. */
async function deployAtOnce(site: Site, apps: App[], version: number): Promise<number> {
  for (const app of apps) await writeVersion(site, app, version);
  const commands = apps.map((app) => claudecluster.deploy(app).join(' '));
  const argv = ['bash', '-c', `xargs -L1 -P0 env <<< '${commands.join('\n')}'`];
  const run = { site, method: claudecluster, app: apps[0] as App, runs: 1 };
  const { seconds } = await measure(run, `${apps.length} at once`, argv, version);
  for (const { name, domain } of apps) {
    const served = await versionOn(site, site.hosts[0] as Host, domain);
    if (served !== version) throw new Error(`${name} serves version ${served}, not ${version}`);
  }
  return seconds;
}

async function measureRow(site: Site, choice: Choice, { title, app, count, runs }: (typeof subjects)['small']) {
  const copies = await addCopies(site, app, count);
  await deployAtOnce(site, copies, 1);
  const ofOne: number[] = [];
  const ofAll: number[] = [];
  for (let run = 1; run <= Math.min(choice.runs, runs); run += 1) {
    ofOne.push(await deployAtOnce(site, copies.slice(0, 1), 2 * run));
    ofAll.push(await deployAtOnce(site, copies, 2 * run + 1));
  }
  await Promise.all(copies.map((copy) => claudecluster.remove(site, copy)));
  const label = `**${title}**: one changed file each`;
  return [label, withRatio(median(ofAll), 's', median(ofOne)), withRatio(median(ofOne), 's')];
}

export async function compareAtOnce(site: Site, choice: Choice): Promise<Tables> {
  await claudecluster.prepare?.(site);
  const rows = [];
  for (const [part, subject] of Object.entries(subjects)) {
    if (choice.parts.includes(part)) rows.push(await measureRow(site, choice, subject));
  }
  return { figures: markdownTable(['', 'all at once', 'one alone'], rows) };
}
