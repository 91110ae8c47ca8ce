/** Two variants of the everyday deployment: through ssh, and with many installed files. */
import { manyInstalledFiles } from './apps.ts';
import { withBuilds } from './builds.ts';
import type { Choice, Tables } from './compare.ts';
import { measureInTurns, type Run } from './costs.ts';
import { buildingScript, claudecluster, withApps } from './methods.ts';
import { type Cell, costRows, count, markdownTable, withRatio } from './rows.ts';
import { type Site, splitSite } from './site.ts';
import { sources } from './sources.ts';
import { behindFirewall } from './through-ssh.ts';

const nodeRed = sources['node-red'];

function measureSsh(ours: Run, base: Run): Promise<Cell[][]> {
  return behindFirewall(ours.site, async ({ method, measureStatus }) => {
    const costs = await measureInTurns({ ...ours, method }, base);
    const { status, bareLogin } = await measureStatus();
    return [
      ...costRows('**Node-RED through ssh**: one changed file, against the script', ...costs).slice(0, 1),
      [
        '`status`, against `ssh HOST true`',
        withRatio(1_000 * status, 'ms', 1_000 * bareLogin),
        withRatio(1_000 * bareLogin, 'ms'),
      ],
    ];
  });
}

async function measureCachedInstall(site: Site, choice: Choice): Promise<Cell[][]> {
  const runWith = (files: number): Run => ({ ...choice, site, method: claudecluster, app: manyInstalledFiles(files) });
  const runs: [Run, Run] = [runWith(choice.files), runWith(choice.files / 10)];
  const label = `**${count(choice.files)} installed files**: one changed file, against ${count(choice.files / 10)}`;
  return costRows(label, ...(await withApps(runs, () => measureInTurns(...runs)))).slice(0, 1);
}

export const variantParts = ['ssh', 'install'];

/** @param site has one server for the script, and one for claudecluster */
export async function compareVariants(site: Site, choice: Choice): Promise<Tables> {
  const [scriptSite, ourSite] = splitSite(site, 1) as [Site, Site];
  const ours = { ...choice, app: nodeRed, site: ourSite, method: claudecluster };
  const base = { ...choice, app: nodeRed, site: scriptSite, method: buildingScript(nodeRed) };
  const rows: Cell[][] = [];
  await withBuilds(site, [nodeRed], async () => {
    await claudecluster.prepare?.(ourSite);
    if (choice.parts.includes('ssh')) rows.push(...(await withApps([ours, base], () => measureSsh(ours, base))));
    if (choice.parts.includes('install')) rows.push(...(await measureCachedInstall(ourSite, choice)));
  });
  return { figures: markdownTable(['', claudecluster.name, 'base'], rows) };
}
