import { expect, it } from 'vitest';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import { ClusterError } from '../../../errors.ts';
import { specOf } from '../files.ts';
import { applyRequest } from '../requests/requests.ts';

/** GUARD_SEEDS=500 runs a longer search. */
const seeds = Array.from({ length: Number(process.env.GUARD_SEEDS ?? 12) }, (_, at) => at + 1);

/** Every third seed also runs with a floor, which arrives in the given round. */
const cases = seeds.flatMap((seed): [number, number | null][] =>
  seed % 3 === 0
    ? [
        [seed, null],
        [seed, (seed * 7) % 30],
      ]
    : [[seed, null]],
);

it.each(cases)(
  'under random requests, exits and crashes, only a known process gets traffic, and none starts below the floor (seed %i, floor in round %s)',
  async (seed, floorRound) => {
    let state = seed * 2_654_435_761;
    const pick = <T>(choices: T[]): T => {
      state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
      return choices[Math.floor((state / 2 ** 32) * choices.length)] as T;
    };
    const host = await createSlotHost();
    const { apps, due, events, proxy, world } = host;
    const releases = [host.a, host.b, host.add('c'), host.add('alone', { overlap: false })];
    if (floorRound !== null) releases.push(...['2.0.0', '2.0.1', '2.1.0'].map((version) => host.add(version)));
    /** The incarnations that the daemon has vouched for, or that were started for the installed release. */
    const admitted = new Set([apps.get('web.1')?.incarnation]);
    const startedBeside = new Set<string>();
    const faults: string[] = [];
    proxy.onRoute = ({ serves, isChecked }) => {
      const { incarnation } = apps.get(serves ?? '') ?? {};
      if (incarnation === undefined || admitted.has(incarnation)) return;
      if (isChecked || startedBeside.has(incarnation))
        faults.push(`traffic for ${serves} after ${events.length} events`);
      admitted.add(incarnation);
    };
    let ids = 0;
    let id = 'd0';
    const nextId = (): string => {
      id = host.view().trial?.updateId ?? `d${++ids}`;
      return id;
    };
    const vouched = (send: (release: string) => Promise<void>) => async () => {
      const { incarnation, release = host.a } = host.beside() ?? {};
      admitted.add(incarnation);
      await send(release);
    };
    const manage = async (): Promise<void> => {
      if (due.size === 0) return;
      const name = pick([...due]);
      const isBeside = host.beside()?.slot === name;
      await host.step(name);
      if (isBeside) startedBeside.add(apps.get(name)?.incarnation ?? '');
    };
    const requests: Record<string, () => Promise<unknown>> = {
      startBeside: () => host.startBeside(pick(releases), nextId(), { fresh: pick([true, false]) }),
      switch: vouched((release) => host.switchTo(release, id)),
      restartTo: vouched(() => host.restartTo(id)),
      commit: () => host.commit(id),
      rollback: () => host.ask('rollback', id),
      stopBeside: () => host.stopBeside(id),
      activate: () => host.activate(pick(releases), nextId()),
      operate: () => host.ask(pick(['restart', 'stop', 'start', 'start']), nextId()),
    };
    const often = ['startBeside', 'startBeside', 'switch', 'switch', 'commit', 'commit'];
    const others = [...Array<string>(14).fill('manage'), 'exit', 'exit', 'spurious', 'watch'];
    for (let round = 0; round < 60; round += 1) {
      const action =
        round % 29 === 28 && pick([true, false]) ? 'reboot' : pick([...Object.keys(requests), ...often, ...others]);
      if (round === floorRound) {
        await applyRequest(host.deps, { verb: 'floor', below: '2' });
        events.push('> floor');
      }
      events.push(`> ${action}`);
      // The request dies after some of its writes.
      if (action in requests && pick([1, 2, 3, 4, 5, 6]) === 1)
        world.changesLeft = pick([0, 1, 2, 3, 5, 8, 12, 17, 23]);
      await requests[action]?.().catch((thrown: unknown) => expect(thrown).toBeInstanceOf(ClusterError));
      world.changesLeft = Infinity;
      if (action === 'manage') await manage();
      if (action === 'exit' && apps.size > 0) host.crash(pick([...apps.keys()]));
      if (action === 'spurious') due.add('web');
      if (action === 'watch') await host.watch();
      if (action === 'reboot') host.reboot();
      if (apps.has('web') && apps.get('web')?.version !== 'alone') faults.push('a release that overlaps runs in place');
      expect(faults, events.join('\n')).toEqual([]);
    }
    // The leader repeats an operation that was cut short, and cleans up.
    await host.watch();
    if (floorRound !== null) {
      await host.runRestarts();
      const fix = host.add('3.0.0');
      await host.activate(fix, 'fix');
      await host.runRestarts();
      await host.commit('fix');
      const starts = events.slice(events.indexOf('> floor')).filter((one) => one.startsWith('start '));
      expect(
        starts.filter((one) => !/ [23]\.\d\.\d$/.test(one)),
        events.join('\n'),
      ).toEqual([]);
    }
    await host.ask('start', 'last');
    await host.runRestarts();
    await host.ask('rollback', 'last');
    await host.runRestarts();
    await host.stopBeside('last');
    await host.runRestarts();
    const { installed, trial } = host.view();
    const version = specOf(host.base, installed)?.version;
    expect([trial, host.answer(), apps.size, host.beside(), faults], events.join('\n')).toEqual([
      null,
      version,
      1,
      null,
      [],
    ]);
  },
);
