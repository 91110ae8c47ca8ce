/** Three hosts with a domain: claudecluster deploys side by side and rolls back, and the script restarts in place. */
import { nowMs } from '../../../test/support/wait.ts';
import { nodeRedWithDomain as app } from './apps.ts';
import type { Choice, Tables } from './compare.ts';
import { type Costs, measure, measureCosts, type Run } from './costs.ts';
import { claudecluster, rollBack, script, withApp } from './methods.ts';
import { costRows, markdownTable, withRatio } from './rows.ts';
import { curlTarget, type Site } from './site.ts';

/** Returns the seconds until the last host responds with `version`. One curl for each host keeps the load small. */
async function secondsUntilServed({ desk, hosts }: Site, version: number): Promise<number> {
  const beganMs = nowMs();
  const poll = 'grep -qx "$0" <(curl -sN --fail-early --rate 20/s --write-out "\\n" "$@" 2>&1)';
  const argv = ['bash', '-c', poll, `node-red ${version}`];
  await Promise.all(hosts.map((host) => desk.ok([...argv, ...curlTarget(host, app.domain, '/?[1-2000]')])));
  return (nowMs() - beganMs) / 1_000;
}

async function measureWithRollback(run: Run): Promise<Costs & { servedSeconds: number; rollbackSeconds: number }> {
  const costs = await measureCosts(run);
  let servedSeconds = 0;
  const { seconds } = await measure(run, 'rollback', rollBack(app), run.runs, async () => {
    servedSeconds = await secondsUntilServed(run.site, run.runs);
  });
  return { ...costs, servedSeconds, rollbackSeconds: seconds };
}

export async function compareWithDomain(site: Site, choice: Choice): Promise<Tables> {
  const by = async <T>(method: Run['method'], work: (run: Run) => Promise<T>): Promise<T | undefined> => {
    if (!choice.methods.includes(method)) return undefined;
    console.error(`\n${method.name}`);
    await method.prepare?.(site);
    return withApp({ ...choice, site, method, app }, work);
  };
  const base = await by(script, measureCosts);
  const ours = await by(claudecluster, measureWithRollback);
  const head = ['', claudecluster.name, script.name];
  const costs = costRows('**Node-RED, built before**: one changed file', ours, base);
  const served = ['`rollback`, until the bad release stops serving', withRatio(ours?.servedSeconds, 's'), ''];
  const ended = ['`rollback`, until the command ends', withRatio(ours?.rollbackSeconds, 's'), ''];
  return { figures: markdownTable(head, [...costs, served, ended]) };
}
