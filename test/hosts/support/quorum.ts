/** The cases that every clustered service must pass, on one cluster of three hosts. */
import { rmSync, writeFileSync } from 'node:fs';
import { beforeEach, expect, it } from 'vitest';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import { statusOf, useHosts, waitUntilHealthy } from './cluster.ts';
import type { Host } from './host.ts';
import {
  createRig,
  type Observed,
  type QuorumProduct,
  type ReleaseOptions,
  type Rig,
  type View,
} from './quorum-rig.ts';
import { type UnitEvent, unitEvents, unsafeStops } from './quorum-stops.ts';
import {
  type App,
  change,
  dataOf,
  deploy,
  expectCommitted,
  isOnTrial,
  listServices,
  recoverAfterFailures,
  unitOf,
  waitForState,
} from './services.ts';

interface Scene extends View {
  leader: Host;
  followers: [Host, Host];
  /** A follower whose host is not the cluster's leader. */
  victim: Host;
  cutPower(host: Host): Promise<void>;
  /** Boots the host, and waits until its node is healthy. */
  restore(host: Host): Promise<void>;
  /** The hosts whose unit has started or been told to stop since the case began, in that order. */
  hostsWith(kind: 'start' | 'stop'): Promise<Host[]>;
}

export interface Proof {
  rig(): Rig;
  /**
   * Runs `work` under writes, after the first deployment. No acknowledged write may be lost and, unless `stopsAll`, no
   * stop may cost the quorum.
   */
  observe(work: (scene: Scene) => Promise<unknown>, options?: { stopsAll: true }): Promise<Observed>;
  /** The version on each host, by claudecluster's account, once all members are healthy. */
  versions(): Promise<(string | undefined)[]>;
}

export const namesOf = (hosts: Host[]): string[] => hosts.map(({ name }) => name);

/** Boots the hosts before the file's first case. `first` describes the first release. */
export function useQuorum(product: QuorumProduct, first?: () => ReleaseOptions): Proof {
  const { hosts, at, fleet } = useHosts(3, { also: product.also });
  const powerCuts: UnitEvent[] = [];
  const off = new Set<Host>();
  let created: Rig | undefined;
  let deployed: Promise<void> | undefined;
  const rig = (): Rig => (created ??= createRig(product, fleet()));

  async function restore(host: Host): Promise<void> {
    off.delete(host);
    await host.boot();
    await waitUntilHealthy(host, 3);
  }

  // Of these two handlers, the later one runs first.
  recoverAfterFailures(hosts);
  beforeEach(({ onTestFailed }) => {
    const since = `--since=@${Math.floor(Date.now() / 1000)}`;
    onTestFailed(async () => {
      for (const host of off) await restore(host);
      await explain(rig(), since);
      for (const host of hosts) rmSync(dataOf(host, rig().name, 'hang'), { force: true });
    });
  });

  return {
    rig,
    async observe(work, options) {
      const { name } = rig();
      deployed ??= rig().deployFirst(first?.()).then(expectCommitted);
      await deployed;
      let beganMs = 0;
      const since = (events: UnitEvent[], kind: UnitEvent['kind']): UnitEvent[] =>
        events.filter((event) => event.kind === kind && event.atMs >= beganMs);
      const observed = await rig().underWrites(async (view) => {
        await waitForState(at(0), name, 'healthy');
        const { cluster } = await statusOf(at(0));
        const roles = await view.roles();
        const [one, two] = roles.followers as [Host, Host];
        beganMs = Date.now();
        await work({
          ...view,
          leader: roles.leader,
          followers: [one, two],
          victim: two.name === cluster.leader ? one : two,
          restore,
          async cutPower(host) {
            off.add(host);
            powerCuts.push({ host, atMs: Date.now(), kind: 'end' });
            await host.cutPower();
          },
          async hostsWith(kind) {
            const running = hosts.filter((host) => !off.has(host));
            return since(await unitEvents(running, name), kind).map(({ host }) => host);
          },
        });
      });
      const events = [...(await unitEvents(hosts, name)), ...powerCuts].sort((one, two) => one.atMs - two.atMs);
      const stops = since(events, 'stop');
      const { written, longestGapMs, leaders, lost } = observed;
      const stopped = namesOf(stops.map(({ host }) => host)).join(' ') || 'none';
      const seen = `${written} writes, longest gap ${longestGapMs} ms, leaders ${leaders.join(' ')}, stops ${stopped}`;
      process.stdout.write(`${name}: ${seen}\n`);
      expect(lost, 'acknowledged writes that were lost').toEqual([]);
      const unsafe = unsafeStops(hosts, events, stops, observed);
      // `stop` shows that this check sees the loss of a quorum.
      if (options?.stopsAll) expect(unsafe).not.toEqual([]);
      else expect(unsafe).toEqual([]);
      return observed;
    },
    versions: async () =>
      (await waitForState(at(0), rig().name, 'healthy')).nodes.map(({ release }) => release?.version),
  };
}

/** Prints the state of the service, the events of its units, and its output. */
async function explain({ hosts, name }: Rig, since: string): Promise<void> {
  const print = (text: string): boolean => process.stderr.write(`${text}\n`);
  for (const words of [
    ['services', 'show'],
    ['deployments', 'show'],
  ]) {
    const { stdout, stderr } = await (hosts[0] as Host).run(['claudecluster', ...words, name]);
    print(stdout + stderr);
  }
  for (const { host, atMs, kind } of (await unitEvents(hosts, name)).slice(-40))
    print(`${new Date(atMs).toISOString()} ${host.name} ${kind}`);
  for (const host of hosts) {
    const { stdout } = await host.run([
      'journalctl',
      '--merge',
      '-o',
      'short-precise',
      '-n',
      '50',
      since,
      '-u',
      unitOf(name),
    ]);
    print(`--- ${name} on ${host.name}\n${stdout.replace(/^(.{300}).+$/gm, '$1')}`);
  }
}

/** Registers the cases. */
export function proveQuorum(product: QuorumProduct): Proof {
  const proof = useQuorum(product);
  const { rig, observe, versions } = proof;
  const title = (text: string): string => `${product.example}: ${text}`;
  const everywhere = ({ version }: App): string[] => [version, version, version];
  const firstOnTrial = (): Promise<Host> =>
    waitFor('a trial', () => rig().hosts.find((host) => isOnTrial(host, rig().name)), { timeoutMs: 90_000 });

  it(
    title('after the first deployment, a good change restarts the followers, then the leader, which changes once'),
    async () => {
      const { leaders } = await observe(async ({ leader, followers, roles, hostsWith }) => {
        const app = rig().release(leader);
        expectCommitted(await deploy(leader, app));
        expect(namesOf(await hostsWith('stop'))).toEqual(namesOf([...followers, leader]));
        expect(await versions()).toEqual(everywhere(app));
        const shown = { leader: (await roles()).leader.name, up: 3, hasQuorum: true };
        const quorum = async () => (await listServices(leader)).find(({ name }) => name === app.name)?.quorum;
        await expect.poll(quorum, { timeout: 30_000, interval: 1_000 }).toMatchObject(shown);
      });
      expect(leaders).toHaveLength(2);
    },
  );

  it(title('while a host is down, a deployment is refused and names it'), async () => {
    await observe(async ({ leader, victim, cutPower, restore, hostsWith }) => {
      await cutPower(victim);
      const { code, refusals, text } = await deploy(leader, rig().release(leader));
      const refusal = { code: 'quorum-unsafe', seen: expect.stringContaining(`(${victim.name}`) };
      expect([code, refusals], text).toEqual([3, expect.arrayContaining([expect.objectContaining(refusal)])]);
      expect(namesOf(await hostsWith('stop'))).toEqual([]);
      await restore(victim);
    });
  });

  it(title('a bad change is rolled back on one follower, and blocked'), async () => {
    await observe(async ({ leader, followers, hostsWith }) => {
      const before = await versions();
      const { code, outcome, blocked, text } = await deploy(leader, rig().release(leader, { edit: product.spoil }));
      expect([code, outcome, blocked], text).toEqual([4, 'rolled-back', true]);
      expect([...new Set(namesOf(await hostsWith('start')))]).toEqual([followers[0].name]);
      expect(await versions()).toEqual(before);
    });
  });

  it(title('a member that is down goes first'), async () => {
    await observe(async ({ leader, followers: [one, two], hostsWith }) => {
      await two.ok(['systemctl', 'stop', unitOf(rig().name)]);
      expectCommitted(await deploy(leader, rig().release(leader)));
      expect(namesOf(await hostsWith('start'))).toEqual(namesOf([two, one, leader]));
    });
  });

  it(
    title('a member that dies during a deployment ends it before the next stop'),
    async () => {
      await observe(async ({ leader, followers: [one, two], roles, cutPower, restore, hostsWith }) => {
        const app = rig().release(leader, { manifest: { soak: '8s' } });
        const running = deploy(leader, app);
        expect((await firstOnTrial()).name).toBe(one.name);
        // Until that member serves again, the death itself would cost the quorum.
        await waitFor(`${one.name} to start`, async () => (await hostsWith('start')).includes(one), {
          timeoutMs: 60_000,
          everyMs: 500,
        });
        await roles();
        await cutPower(two);
        const { failure, blocked, text } = await running;
        expect([failure?.kind, failure?.seen, blocked], text).toEqual([
          'quorum',
          expect.stringContaining(two.name),
          false,
        ]);
        expect(namesOf(await hostsWith('stop'))).toEqual([one.name]);
        await restore(two);
        await waitForState(leader, rig().name, 'healthy');
        const next = rig().release(leader);
        expectCommitted(await deploy(leader, next));
        expect(await versions()).toEqual(everywhere(next));
      });
    },
    400_000 * patience,
  );

  it(title("a deployment is committed although the cluster's leader is killed during a trial"), async () => {
    await observe(async ({ leader, hostsWith }) => {
      const { cluster } = await statusOf(leader);
      const ours = rig().hosts.find(({ name }) => name === cluster.leader) as Host;
      const other = rig().hosts.find((host) => host !== ours) as Host;
      const app = rig().release(other);
      const running = deploy(other, app);
      await firstOnTrial();
      await ours.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster']);
      expectCommitted(await running);
      expect((await statusOf(other)).cluster.epoch).toBeGreaterThan(cluster.epoch);
      expect(namesOf(await hostsWith('stop')).slice(2)).toEqual([leader.name]);
      expect(await versions()).toEqual(everywhere(app));
      await waitUntilHealthy(other, 3);
    });
  });

  it(title('while the `status` of a member hangs, a deployment is refused and names it'), async () => {
    await observe(async ({ leader, victim, hostsWith }) => {
      const flag = dataOf(victim, rig().name, 'hang');
      writeFileSync(flag, '');
      const { code, refusals, text } = await deploy(leader, rig().release(leader));
      rmSync(flag);
      expect([code, refusals[0]?.seen], text).toEqual([3, expect.stringMatching(`${victim.name}.* no answer`)]);
      expect(namesOf(await hostsWith('stop'))).toEqual([]);
    });
  });

  it(
    title('a release whose `status` hangs on the last member is reverted, one member at a time'),
    async () => {
      await observe(async ({ leader }) => {
        const before = await versions();
        const { code, outcome, failure, text } = await deploy(leader, rig().release(leader, { hangsOn: leader }));
        expect([code, outcome, failure?.nodeId], text).toEqual([4, 'reverted', leader.name]);
        expect(await versions()).toEqual(before);
      });
    },
    400_000 * patience,
  );

  it(title('after `stop`, `start` starts all members together with their data'), async () => {
    await observe(
      async ({ leader, hostsWith }) => {
        expectCommitted(await change(leader, 'stop', rig().name));
        expect(await hostsWith('stop')).toHaveLength(3);
        expectCommitted(await change(leader, 'start', rig().name));
      },
      { stopsAll: true },
    );
  });

  return proof;
}
