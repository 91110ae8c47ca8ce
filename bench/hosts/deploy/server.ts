/** The everyday deployment: one server builds one changed source file, and serves it under a domain. */
import type { Host } from '../../../test/hosts/support/host.ts';
import { memoryOf } from '../../../test/hosts/support/memory.ts';
import { withBuilds } from './builds.ts';
import type { Choice, Tables } from './compare.ts';
import { deploy, measureInTurns, type Run } from './costs.ts';
import { buildingScript, claudecluster, script, withApps } from './methods.ts';
import { installPm2, pm2On } from './pm2.ts';
import { type Cell, costRows, markdownTable } from './rows.ts';
import { type Site, splitSite } from './site.ts';
import { type Source, sources } from './sources.ts';
import { trafficRows } from './under-traffic.ts';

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

export const serverParts = [...Object.keys(sources), 'memory', 'traffic'];

/** @param site has one server for each of the three methods */
export async function compareOnServer(site: Site, choice: Choice): Promise<Tables> {
  const has = (part: string): boolean => choice.parts.includes(part);
  const apps = Object.entries(sources).flatMap(([part, app]) => (has(part) ? [app] : []));
  const [scriptSite, pm2Site, ourSite] = splitSite(site, 1) as [Site, Site, Site];
  const measureRows = (app: Source): Promise<Cell[][]> => {
    const runs: [Run, Run, Run] = [
      { ...choice, app, site: ourSite, method: claudecluster },
      { ...choice, app, site: scriptSite, method: buildingScript(app) },
      { ...choice, app, site: pm2Site, method: pm2On(pm2Site.hosts[0] as Host, app) },
    ];
    return withApps(runs, async () => {
      const rows = costRows(`**${app.title}**: one changed file`, ...(await measureInTurns(...runs)));
      if (has('memory')) rows.push(["claudecluster's peak memory on the server", await measureMemory(runs[0]), '', '']);
      if (has('traffic') && app === sources['node-red']) rows.push(...(await trafficRows(runs, choice.runs + 2)));
      return rows;
    });
  };
  const groups: Cell[][][] = [];
  await withBuilds(site, apps, async () => {
    await installPm2(pm2Site);
    await claudecluster.prepare?.(ourSite);
    for (const app of apps) groups.push(await measureRows(app));
  });
  const head = ['', claudecluster.name, script.name, 'pm2 and Caddy'];
  const headlines = groups.flatMap((rows) => rows.slice(0, 1));
  return { figures: markdownTable(head, groups.flat()), readme: markdownTable(head, headlines) };
}
