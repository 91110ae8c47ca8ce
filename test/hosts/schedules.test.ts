/**
 * A job that is due every minute, while the leader is killed, a host loses power and clocks jump. Only the daemons'
 * clocks are shifted. The cases build on each other, and small shifts of all clocks spare them most of each minute.
 */
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { readTextOrNull } from '../../src/base/files.ts';
import type { RunView, ScheduleView } from '../../src/deploy/service-api.ts';
import { waitFor } from '../support/wait.ts';
import { statusOf, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { dataOf, deployGood, recoverAfterFailures } from './support/services.ts';

const script = 'cd "$$STATE_DIRECTORY"; echo >> starts; while [ -e hold ]; do sleep 0.2; done';
const patiently = { timeoutMs: 120_000, everyMs: 1_000 };

describe('a job that is due every minute', () => {
  const { hosts, at, roles } = useHosts(3);
  recoverAfterFailures(hosts);
  /** The host that runs the commands, and the seconds by which all clocks are ahead. */
  let client: Host;
  let aheadS = 0;

  function setClock(host: Host, seconds: number): void {
    writeFileSync(join(host.root, 'etc/clock.new'), `+${seconds}\n`);
    renameSync(join(host.root, 'etc/clock.new'), join(host.root, 'etc/clock'));
  }
  function shiftClocks(seconds: number, which = hosts): void {
    aheadS += seconds;
    for (const host of which) setClock(host, aheadS);
  }
  const skipToNextMinute = (which = hosts): void =>
    shiftClocks(Math.max(0, 55 - ((Math.floor(Date.now() / 1_000) + aheadS) % 60)), which);

  const view = async (): Promise<ScheduleView> =>
    JSON.parse(await client.ok(['claudecluster', 'jobs', 'shop', '--json']))[0];
  const until = (what: string, holds: (one: ScheduleView) => unknown): Promise<ScheduleView> =>
    waitFor(what, () => view().then((one) => Boolean(holds(one)) && one), patiently);
  const hostOf = ({ nodeId }: RunView): Host => hosts.find(({ name }) => name === nodeId) as Host;
  const startsOn = (host: Host): number => (readTextOrNull(dataOf(host, 'shop', 'starts')) ?? '').length;
  const release = (which = hosts): void => {
    for (const host of which) rmSync(dataOf(host, 'shop', 'hold'), { force: true });
  };

  async function holdNextRun(): Promise<RunView> {
    await until('no run', ({ runs }) => runs[0]?.state !== 'running');
    const before = hosts.map(startsOn);
    for (const host of hosts) writeFileSync(dataOf(host, 'shop', 'hold'), '');
    skipToNextMinute();
    await waitFor('the next start', () => hosts.some((host, index) => startsOn(host) !== before[index]), patiently);
    return (await view()).runs[0] as RunView;
  }
  const waitForEnd = ({ id }: RunView, state: RunView['state']) =>
    until(`the run to be ${state}`, ({ runs }) => runs.some((run) => run.id === id && run.state === state));

  async function expectNextSuccess(skip = skipToNextMinute): Promise<ScheduleView> {
    const { totals } = await view();
    skip();
    return until('the next success', (one) => one.totals.succeeded > totals.succeeded);
  }

  /** Every due time so far has one result, and the hosts have started as many runs as the history has. */
  async function expectAccounted(): Promise<void> {
    const { runs, totals, nextAt } = await until('no run', (one) => one.runs[0]?.state !== 'running');
    const due = runs.flatMap(({ dueAt, times = 1 }) =>
      Array.from({ length: times }, (_, n) => Date.parse(dueAt) / 60_000 + n),
    );
    const first = Math.min(...due);
    expect(due.toSorted()).toEqual(
      Array.from({ length: Date.parse(nextAt ?? '') / 60_000 - first }, (_, n) => first + n),
    );
    const starts = hosts.reduce((sum, host) => sum + startsOn(host), 0);
    // A due time may have begun since the list was read.
    if ((await view()).nextAt === nextAt) expect(starts).toBe(totals.succeeded + totals.failed + totals.lost);
  }

  beforeAll(async () => {
    client = at(0);
    for (const host of hosts) {
      const library = (await host.ok(['sh', '-c', 'ls /usr/lib/*/faketime/libfaketimeMT.so.1'])).trim();
      const faked = 'FAKETIME_TIMESTAMP_FILE=/etc/clock FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1';
      const directory = join(host.root, 'etc/systemd/system/claudecluster.service.d');
      setClock(host, 0);
      mkdirSync(directory, { recursive: true });
      writeFileSync(join(directory, 'clock.conf'), `[Service]\nEnvironment=LD_PRELOAD=${library} ${faked}\n`);
      await host.ok(['sh', '-c', 'systemctl daemon-reload && systemctl restart claudecluster']);
      await waitUntilHealthy(client, 3);
    }
    await deployGood(client, { manifest: { schedule: { tick: { at: '* * * * *', run: ['sh', '-c', script] } } } });
  });

  it('keeps its run when the leader is killed, and the next leader records the result', async () => {
    const run = await holdNextRun();
    const { leads, other } = await roles();
    client = other;
    await leads.ok(['sh', '-c', 'systemctl kill --signal=KILL claudecluster; systemctl stop claudecluster']);
    await waitFor(
      'another leader',
      async () => ![null, leads.name].includes((await statusOf(other)).cluster.leader),
      patiently,
    );
    await leads.ok(['systemctl', 'start', 'claudecluster']);
    release();
    await waitForEnd(run, 'succeeded');
    await waitUntilHealthy(client, 3);
    await expectAccounted();
  });

  it('counts as running on a host without power, and is lost when that host returns', async () => {
    const run = await holdNextRun();
    const victim = hostOf(run);
    const others = hosts.filter((host) => host !== victim);
    client = others[0] as Host;
    const { skipped } = (await view()).totals;
    release(others);
    await victim.cutPower();
    skipToNextMinute(others);
    await until('a skipped due time', ({ totals }) => totals.skipped > skipped);
    await victim.boot();
    setClock(victim, aheadS);
    release();
    await waitForEnd(run, 'lost');
    await waitUntilHealthy(client, 3);
    await expectNextSuccess();
    await expectAccounted();
    const history = await client.ok(['claudecluster', 'notify', 'history']);
    expect(history).toContain('tick of shop was skipped');
    expect(history).toContain(`tick of shop has an unknown result on ${victim.name}`);
  });

  it("ignores the leader's clock if it alone jumps by an hour", async () => {
    const { leads } = await roles();
    const { missed } = (await view()).totals;
    const after = await expectNextSuccess(() => {
      skipToNextMinute();
      setClock(leads, aheadS + 3_600);
    });
    expect(after.totals.missed).toBe(missed);
    await expectNextSuccess();
    await expectAccounted();
  });

  it('catches up once when all clocks jump ahead, and reports that they went back', async () => {
    const { missed } = (await view()).totals;
    const ahead = await expectNextSuccess(() => shiftClocks(600));
    expect(ahead.totals.missed - missed).toBeGreaterThanOrEqual(9);
    shiftClocks(-600);
    await until('the stall', ({ stalled }) => stalled);
    await expectAccounted();
    await client.ok(['claudecluster', 'jobs', 'resume', 'shop', 'tick', '--from-now']);
    await expectNextSuccess();
    expect(await client.ok(['claudecluster', 'notify', 'history'])).toContain('tick of shop is stalled');
  });
});
