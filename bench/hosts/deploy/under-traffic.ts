/** What Node-RED's visitors see of good deployments, and of a release that crashes at start. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Tally, underTraffic } from '../../../test/hosts/support/traffic.ts';
import { nowMs } from '../../../test/support/wait.ts';
import { crashingFrom } from './apps.ts';
import { deploy, domainOf, type Run } from './costs.ts';
import { describeInstances, idleMs } from './faults.ts';
import { type Cell, count } from './rows.ts';
import { runCommand, versionOn, writeVersion } from './site.ts';

/** The good deployments of each method replace this many processes. */
const replacements = 3;

/** Returns the failed requests as a cell. The hosts get the requests in turn, as with one DNS record for each. */
async function countFailures(run: Run, work: () => Promise<void>): Promise<string> {
  const { site, method } = run;
  const domain = domainOf(run);
  const ca = await method.exportCa?.(site);
  const target = domain && ca ? { ports: [443], tls: { domain, ca } } : { ports: [3000] };
  const traffic = { ...target, address: site.hosts.map(({ address }) => address), files: ['/'], slowMs: 0 };
  const [{ failed, sent, failures, longestMs }] = (await underTraffic(site.fleet, traffic, work)) as [Tally];
  const cell = `${count(failed)} of ${count(sent)}; ${(longestMs / 1_000).toFixed(1)} s`;
  console.error([`  ${method.name}, failed requests: ${cell}`, ...failures.slice(0, 3)].join('\n    '));
  return cell;
}

/** Returns the command's time, and what the hosts serve afterwards. Throws if the command succeeds. */
async function deployCrashing(run: Run): Promise<string> {
  const { site, method, app } = run;
  await writeVersion(site, app, crashingFrom);
  const beganMs = nowMs();
  const { code, stdout, stderr } = await runCommand(site, method.deploy(app));
  const seconds = (nowMs() - beganMs) / 1_000;
  if (code === 0) throw new Error(`${method.name} has accepted a crashing release\n${stdout}${stderr}`);
  if (run.verbose) console.error(stdout + stderr);
  await sleep(idleMs);
  const versions = await Promise.all(site.hosts.map((host) => versionOn(site, host, domainOf(run))));
  const instances = versions.map((version) => ({ version, inRotation: true }));
  return `${seconds.toFixed(0)} s; ${describeInstances(instances, crashingFrom)}`;
}

/**
 * Returns rows with a cell for each run.
 * @param deployed the highest version that any of them has deployed
 */
export async function trafficRows(runs: Run[], deployed: number): Promise<Cell[][]> {
  const good = ['good deployments: failed requests; longest response'];
  const aftermath = ['a release that crashes at start'];
  const crashing = ['its failed requests; longest response'];
  for (const run of runs) {
    const deployAll = async (): Promise<void> => {
      for (let done = 0; done * run.site.hosts.length < replacements; done += 1) await deploy(run, deployed + done + 1);
    };
    good.push(await countFailures(run, deployAll));
    crashing.push(await countFailures(run, async () => void aftermath.push(await deployCrashing(run))));
  }
  return [good, aftermath, crashing];
}
