/** The ledger on host1, which is the only voter, and a second host that it can move to. */
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect } from 'vitest';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import { journal } from './cluster.ts';
import { offerPackages } from './debian-archive.ts';
import { fetchFrom, localSite, type Site } from './domains.ts';
import type { Fleet } from './fleet.ts';
import type { Host } from './host.ts';
import { type Laptop, startWithLaptop } from './laptop.ts';
import { findWrongEntries, ledgerPackages, ledgerPath, writeLedger } from './ledger.ts';
import { underWrites, type Writes } from './writer.ts';

const timeoutMs = 600_000;
export const limits = { timeout: timeoutMs * patience };
export const slowly = { timeoutMs: 240_000, everyMs: 2_000 };

export class MovingLedger {
  fleet!: Fleet;
  laptop!: Laptop;
  one!: Host;
  two!: Host;
  site!: Site;
  readonly acknowledged: string[] = [];
  readonly domain: string;

  constructor(domain: string) {
    this.domain = domain;
  }

  /** Runs a line in the project's directory, and returns both outputs as one line. */
  async type(line: string, exitCode: number | 'any' = 0): Promise<string> {
    const { code, stdout } = await this.laptop.run(['sh', '-c', `exec 2>&1; ${line}`], { cwd: 'ledger', timeoutMs });
    console.log(`$ ${line}\n${stdout.slice(-4_000)}`);
    if (exitCode !== 'any') expect(code, stdout).toBe(exitCode);
    return stdout.replace(/\s+/g, ' ');
  }

  moveTo({ name }: Host, exitCode: number | 'any' = 0): Promise<string> {
    return this.type(`claudecluster services move ledger --to ${name} --yes`, exitCode);
  }

  async writeProject(fields: object = {}): Promise<void> {
    writeLedger(join(this.laptop.home, 'ledger'), { domain: this.domain, soak: '2s', ...fields });
    await this.laptop.own();
  }

  async whileWriting(through: Host[], work: () => Promise<unknown>): Promise<Writes> {
    const addresses = through.map(({ address }) => address);
    const writes = await underWrites(this.fleet, { addresses, site: this.site, path: ledgerPath }, work);
    const { acknowledged, failures, longestMs } = writes;
    this.acknowledged.push(...acknowledged);
    console.log(`${acknowledged.length} writes, ${failures.length} failed, longest ${longestMs} ms`);
    return writes;
  }

  async expectAllWrites(through: Host): Promise<void> {
    expect(await findWrongEntries(through, this.site, this.acknowledged)).toEqual([]);
  }

  async waitForAnswer(through: Host, from: Host): Promise<void> {
    const answers = async (): Promise<boolean> => (await fetchFrom(through, this.site)) === from.name;
    await waitFor(`${from.name} to answer through ${through.name}`, answers, slowly);
  }
}

/** What runs on the host of the service's processes and databases. */
export async function programsOn(host: Host): Promise<string> {
  const pattern = 'server.mjs|claudecluster-postgres|redis-server';
  const { stdout } = await host.run(['pgrep', '--list-full', '--full', pattern]);
  // Setting the old data aside stops the databases once more, and that command names their units.
  return stdout.replace(/^\d+ systemctl stop .*\n/gm, '');
}

/**
 * Deploys it before the file's first test. host2 lacks its packages.
 * @param startCa returns the root of a CA that validates the domain. Default: the cluster's local CA
 */
export function useMovingLedger(domain: string, startCa?: () => Promise<string>): MovingLedger {
  const ledger = new MovingLedger(domain);
  beforeAll(async () => {
    const { fleet, laptop } = await startWithLaptop(2, { privateNetworks: true });
    const [one, two] = fleet.hosts as [Host, Host];
    Object.assign(ledger, { fleet, laptop, one, two });
    for (const host of fleet.hosts) await offerPackages(host, [...ledgerPackages, 'pebble']);
    await ledger.writeProject({ hosts: ['host1'] });
    await ledger.type('claudecluster setup root@host1 --name prod --yes');
    await ledger.type('cd .. && claudecluster setup root@host2 --name prod --yes');
    const ca = await startCa?.();
    await ledger.type('claudecluster deploy --yes --version 1.0.0');
    ledger.site = ca === undefined ? await localSite(one, domain) : { domain, ca };
    await ledger.waitForAnswer(one, one);
  }, 2 * limits.timeout);
  afterAll(() => ledger.fleet?.stop());
  beforeEach(({ onTestFailed }) =>
    onTestFailed(async () => {
      for (const host of ledger.fleet.hosts) console.log(await journal(host));
    }),
  );
  return ledger;
}
