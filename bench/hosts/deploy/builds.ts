/** Lets the servers of all methods build, with the same Node.js, package managers and registry. */
import { execFileSync } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Mirror, nodeVersions, startMirror } from '../../../test/hosts/support/mirror.ts';
import { nodeRelease } from '../../../test/hosts/support/mirror-files.ts';
import { type Site, sourceOf, writeVersion } from './site.ts';
import type { Source } from './sources.ts';

async function prepareBuilds(site: Site, mirror: Mirror, apps: Source[]): Promise<void> {
  const path = ['/usr/local/bin', '/usr/bin'];
  for (const app of apps) {
    await writeVersion(site, app, 1);
    await mirror.addProject(join(site.desk.root, sourceOf(app)));
    const tools = await app.tools?.();
    if (tools === undefined) continue;
    await mirror.addProject(tools);
    for (const { root } of site.hosts) execFileSync('cp', ['-a', tools, join(root, 'opt', app.name)]);
    path.push(`/opt/${app.name}/node_modules/.bin`);
  }
  const release = await nodeRelease(nodeVersions[24].version);
  const archive = join(release, readdirSync(release).find((name) => name.endsWith('.tar.gz')) ?? '');
  const env = { ...mirror.env, pnpm_config_registry: mirror.env.npm_config_registry, PATH: path.join(':') };
  const lines = Object.entries(env).map(([name, value]) => `${name}=${value}\n`);
  for (const host of site.hosts) {
    execFileSync('tar', ['-xzf', archive, '--strip-components=1', '-C', join(host.root, 'usr/local')]);
    writeFileSync(join(host.root, 'etc/environment'), lines.join(''));
    await mirror.configure(host);
  }
}

/** Runs `work` beside a mirror that has the packages of these applications. */
export async function withBuilds<T>(site: Site, apps: Source[], work: () => Promise<T>): Promise<T> {
  const mirror = await startMirror({ fleet: site.fleet });
  try {
    await prepareBuilds(site, mirror, apps);
    return await work();
  } finally {
    await mirror.stop();
  }
}
