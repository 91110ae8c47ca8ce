/** Three hosts serve Node-RED under a domain, and get one changed file. */
import { type App, nodeRedWithDomain } from './apps.ts';
import type { Choice, Tables } from './compare.ts';
import { measureInTurns, type Run } from './costs.ts';
import { claudecluster, script, withApps } from './methods.ts';
import { nomadOn } from './nomad.ts';
import { costRows, markdownTable } from './rows.ts';
import { type Site, splitSite } from './site.ts';
import { trafficRows } from './under-traffic.ts';

const { run, domain, ready } = nodeRedWithDomain;

/** Node-RED uses its state directory, so it would restart in place without `overlap`. There is no load balancer. */
const app: App = {
  ...nodeRedWithDomain,
  manifest: () => ({ run, domain, health: '/healthz', ready: `${ready}s`, overlap: true, drain: '0s', settle: '0s' }),
};

export const domainParts = ['node-red', 'traffic'];

/** @param site has three hosts for each of the three methods */
export async function compareWithDomain(site: Site, choice: Choice): Promise<Tables> {
  const [scriptSite, nomadSite, ourSite] = splitSite(site, 3) as [Site, Site, Site];
  const runs: [Run, Run, Run] = [
    { ...choice, app, site: ourSite, method: claudecluster },
    { ...choice, app, site: scriptSite, method: script },
    { ...choice, app, site: nomadSite, method: nomadOn(nomadSite) },
  ];
  await Promise.all(runs.map((one) => one.method.prepare?.(one.site)));
  const rows = await withApps(runs, async () => [
    ...costRows('**Node-RED, 9,400 files**: one changed file', ...(await measureInTurns(...runs))),
    ...(choice.parts.includes('traffic') ? await trafficRows(runs, choice.runs + 1) : []),
  ]);
  return { figures: markdownTable(['', ...runs.map(({ method }) => method.name)], rows) };
}
