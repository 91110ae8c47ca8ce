/** The everyday deployment: one server builds one changed source file, and serves it under a domain. */
import { execFileSync } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../../test/hosts/support/host.ts';
import { memoryOf } from '../../../test/hosts/support/memory.ts';
import { type Mirror, nodeVersions, startMirror } from '../../../test/hosts/support/mirror.ts';
import { nodeRelease } from '../../../test/hosts/support/mirror-files.ts';
import { manyInstalledFiles } from './apps.ts';
import type { Choice, Tables } from './compare.ts';
import { type Costs, deploy, measureCosts, type Run } from './costs.ts';
import { buildingScript, claudecluster, script, withApp } from './methods.ts';
import { costRows, count, markdownTable, withRatio } from './rows.ts';
import { type Site, sourceOf, writeVersion } from './site.ts';
import { type Source, sources } from './sources.ts';
import { measureThroughSsh, type SshCosts } from './through-ssh.ts';

/** Gives the script the same Node.js, package managers and registry that claudecluster's builds get. */
async function prepareBuilds(site: Site, mirror: Mirror, apps: Source[]): Promise<void> {
  const host = site.hosts[0] as Host;
  const release = await nodeRelease(nodeVersions[24].version);
  const archive = join(release, readdirSync(release).find((name) => name.endsWith('.tar.gz')) ?? '');
  execFileSync('tar', ['-xzf', archive, '--strip-components=1', '-C', join(host.root, 'usr/local')]);
  await mirror.configure(host);
  const path = ['/usr/local/bin', '/usr/bin'];
  for (const app of apps) {
    await writeVersion(site, app, 1);
    await mirror.addProject(join(site.desk.root, sourceOf(app)));
    const tools = await app.tools?.();
    if (tools === undefined) continue;
    await mirror.addProject(tools);
    execFileSync('cp', ['-a', tools, join(host.root, 'opt', app.name)]);
    path.push(`/opt/${app.name}/node_modules/.bin`);
  }
  const env = { ...mirror.env, pnpm_config_registry: mirror.env.npm_config_registry, PATH: path.join(':') };
  const lines = Object.entries(env).map(([name, value]) => `${name}=${value}\n`);
  writeFileSync(join(host.root, 'etc/environment'), lines.join(''));
}

/** Deploys one more change, because sampling slows a deployment down. Returns the peak memory as a cell. */
async function measureMemory(run: Run): Promise<string> {
  const host = run.site.hosts[0] as Host;
  let peak = { pssMb: 0, table: '' };
  const timer = setInterval(() => {
    try {
      const now = memoryOf(host);
      if (now.pssMb > peak.pssMb) peak = now;
    } catch {
      // A process has just ended.
    }
  }, 50);
  await deploy(run, run.runs + 2).finally(() => clearInterval(timer));
  if (run.verbose) console.error(`peak:\n${peak.table}`);
  return `${peak.pssMb.toFixed(0)} MB`;
}

function sshRows({ change, status, bareLogin }: SshCosts, base: Costs | undefined): (string | undefined)[][] {
  return [
    [
      'one changed file, through ssh',
      withRatio(change, 's', base?.change.seconds),
      withRatio(base?.change.seconds, 's'),
    ],
    [
      '`status` through ssh, against `ssh HOST true`',
      withRatio(1_000 * status, 'ms', 1_000 * bareLogin),
      withRatio(1_000 * bareLogin, 'ms'),
    ],
  ];
}

/** Returns the row that shows how one changed file's time grows with the files of a cached `install`. */
async function measureCachedInstall(site: Site, choice: Choice): Promise<(string | undefined)[]> {
  const secondsWith = async (files: number): Promise<number> => {
    const run = { ...choice, site, method: claudecluster, app: manyInstalledFiles(files) };
    return (await withApp(run, measureCosts)).change.seconds;
  };
  const few = await secondsWith(choice.files / 10);
  const many = await secondsWith(choice.files);
  const label = `**${count(choice.files)} installed files**: one changed file, against ${count(choice.files / 10)}`;
  return [label, withRatio(many, 's', few), ''];
}

export const serverParts = [...Object.keys(sources), 'memory', 'ssh', 'install'];

export async function compareOnServer(site: Site, choice: Choice): Promise<Tables> {
  const has = (part: string): boolean => choice.parts.includes(part);
  const installRows: (string | undefined)[][] = [];
  const apps = Object.entries(sources).flatMap(([part, app]) => (has(part) ? [app] : []));
  const results: { app: Source; base?: Costs; ours?: Costs; memory?: string; ssh?: SshCosts }[] = apps.map((app) => ({
    app,
  }));
  const mirror = await startMirror({ fleet: site.fleet });
  try {
    await prepareBuilds(site, mirror, apps);
    if (choice.methods.includes(script)) {
      console.error('\nscript');
      for (const one of results)
        one.base = await withApp({ ...choice, site, method: buildingScript(one.app), app: one.app }, measureCosts);
    }
    if (choice.methods.includes(claudecluster)) {
      console.error('\nclaudecluster');
      await claudecluster.prepare?.(site);
      for (const one of results) {
        await withApp({ ...choice, site, method: claudecluster, app: one.app }, async (run) => {
          one.ours = await measureCosts(run);
          if (has('memory')) one.memory = await measureMemory(run);
          if (has('ssh') && one === results[0]) one.ssh = await measureThroughSsh(run, run.runs + 2);
        });
      }
      if (has('install')) installRows.push(await measureCachedInstall(site, choice));
    }
  } finally {
    await mirror.stop();
  }
  const head = ['', claudecluster.name, script.name];
  const groups = results.map(({ app, ours, base, memory, ssh }) => [
    ...costRows(`**${app.title}**: one changed file`, ours, base),
    ...(memory ? [["claudecluster's peak memory on the server", memory, '']] : []),
    ...(ssh ? sshRows(ssh, base) : []),
  ]);
  const headlines = groups.flatMap((rows) => rows.slice(0, 1));
  return { figures: markdownTable(head, [...groups.flat(), ...installRows]), readme: markdownTable(head, headlines) };
}
