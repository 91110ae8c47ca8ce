/** Random histories of hosts, thinned at random times, against the same histories with every round. */
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import type { DataPart, Round, RoundPart, Span, Unchanged } from '../../ports/rounds.ts';
import { dayMs } from '../snapshots/retention.ts';
import { chooseMoment, coveredSpans, lastMoment, type Moment } from './moments.ts';
import { expiredRounds } from './thinning.ts';

const days = 7;
const minuteMs = 60_000;
const iso = (ms: number): string => new Date(ms).toISOString();

/** Writes rounds in the order in which a host does. */
class Story {
  nowMs = Date.parse('2027-01-01T00:00:00Z');
  /** As if nothing was ever forgotten. */
  all: Round[] = [];
  kept: Round[] = [];
  unchanged: Unchanged | undefined;
  release = 0;
  private host = { cluster: 'c1', nodeId: 'host1' };
  private chain = 0;
  private secrets = 0;
  private bases: string[] = [];
  private saved = new Set<RoundPart>();
  private has: DataPart[];

  constructor(has: DataPart[]) {
    this.has = has;
    this.begin();
  }

  add(parts: RoundPart[], more: Partial<Round> = {}): Round {
    this.nowMs += 1_000;
    for (const part of parts) this.saved.add(part);
    const isWhole = this.saved.has('release') && this.has.every((part) => part === 'log' || this.saved.has(part));
    const round: Round = {
      ...this.host,
      id: String(this.all.length).padStart(64, '0'),
      at: iso(this.nowMs),
      chain: `chain${this.chain}`,
      keptFrom: iso(this.nowMs - days * dayMs),
      arch: 'x64',
      release: `release${this.release}`,
      version: '',
      secrets: `secrets${this.secrets}`,
      parts,
      needs: isWhole ? this.has : [],
      bytes: {},
      ...more,
    };
    this.all.push(round);
    this.kept.push(round);
    return round;
  }

  private begin(): void {
    this.chain += 1;
    this.saved.clear();
    this.bases = [];
    this.unchanged = undefined;
    for (const part of ['release', ...this.has.filter((one) => one !== 'log')] as const) this.add([part]);
  }

  private logUntil(untilMs: number): Partial<Round> {
    const log = { bases: this.bases, mark: '0/1', markAt: iso(untilMs), until: iso(untilMs), bytes: 0 };
    return this.bases.length > 0 ? { log } : {};
  }

  round(parts: DataPart[] = ['files', 'sqlite']): void {
    const log = this.logUntil(this.nowMs);
    this.add([...parts.filter((part) => this.has.includes(part)), ...(log.log ? (['log'] as const) : [])], log);
    this.bases = this.bases.slice(-1);
  }

  /** It is followed by a round only in a later event, so a thinning may come between. */
  base(): void {
    if (!this.has.includes('log')) return;
    const name = `base${this.all.length}`;
    this.add(['base'], { base: { name, major: 17, systemId: '1', bytes: 0 } });
    this.bases = [...this.bases, name];
  }

  idle(ms: number): void {
    this.round([]);
    this.nowMs += ms;
    if (this.bases.length > 0 || !this.has.includes('log'))
      this.unchanged = { chain: `chain${this.chain}`, until: iso(this.nowMs) };
  }

  loseSlot(): void {
    this.round([]);
    this.bases = [];
  }

  /** Earlier releases may return. One that is replaced before its upload is unique. */
  deploy(release: number, isUploaded: boolean): void {
    this.release = isUploaded ? release : -this.all.length;
    this.round([]);
    if (isUploaded) this.add(['release']);
  }

  changeSecrets(): void {
    this.secrets += 1;
    this.round([]);
  }

  /** A restore, a move, or with another cluster a lost server, which closes nothing. */
  swap(cluster: string, nodeId: string): void {
    const log = this.logUntil(this.nowMs);
    if (cluster === this.host.cluster) this.add(log.log ? ['log'] : [], { ...log, needs: [], closes: true });
    this.host = { cluster, nodeId };
    this.begin();
  }

  thin(): void {
    const expired = new Set(expiredRounds(this.kept, { days, nowMs: this.nowMs }));
    this.kept = this.kept.filter((round) => !expired.has(round));
  }
}

type Event = (story: Story) => void;
const event = <T>(input: fc.Arbitrary<T>, name: string, apply: (story: Story, value: T) => void) =>
  input.map((value): Event => {
    const described = { toString: () => `${name}(${JSON.stringify(value)})` };
    return Object.assign((story: Story) => apply(story, value), described);
  });
const none = fc.constant(null);
const durations = fc.constantFrom(minuteMs, 20 * minuteMs, 5 * 60 * minuteMs, 2 * dayMs, 9 * dayMs);
const places = fc.tuple(fc.constantFrom('c1', 'c2'), fc.constantFrom('host1', 'host2'));

const events = fc.oneof(
  {
    weight: 8,
    arbitrary: event(
      fc.tuple(durations, fc.subarray<DataPart>(['files', 'sqlite', 'redis'])),
      'round',
      (story, [ms, parts]) => {
        story.nowMs += Math.min(ms, dayMs);
        story.round(parts);
      },
    ),
  },
  { weight: 3, arbitrary: event(none, 'base', (story) => story.base()) },
  { weight: 4, arbitrary: event(none, 'thin', (story) => story.thin()) },
  { weight: 2, arbitrary: event(durations, 'idle', (story, ms) => story.idle(ms)) },
  { weight: 2, arbitrary: event(fc.tuple(fc.nat(3), fc.boolean()), 'deploy', (story, how) => story.deploy(...how)) },
  { weight: 1, arbitrary: event(none, 'changeSecrets', (story) => story.changeSecrets()) },
  { weight: 1, arbitrary: event(none, 'loseSlot', (story) => story.loseSlot()) },
  { weight: 1, arbitrary: event(places, 'swap', (story, place) => story.swap(...place)) },
);
const stories = fc.tuple(
  fc.subarray<DataPart>(['log', 'sqlite', 'redis']),
  fc.array(events, { minLength: 10, maxLength: 70, size: 'max' }),
);

/** What a thinning must never change. */
const essenceOf = (moment: Moment | null): unknown =>
  moment && {
    at: moment.at,
    state: [moment.ran.chain, moment.ran.release, moment.ran.secrets],
    release: moment.release?.release,
    parts: [moment.postgres, moment.files, moment.sqlite, moment.redis].map(Boolean),
  };

function momentAt(rounds: Round[], at: string, unchanged: Unchanged | undefined): Moment | null {
  const choice = chooseMoment(rounds, at, unchanged);
  return choice.kind === 'covered' ? choice.moment : null;
}

function expectRestorable(moment: Moment): void {
  const { at, ran, postgres, sqlite, redis } = moment;
  const parts = [moment.release, postgres?.base, postgres?.log, moment.files, sqlite, redis];
  expect(parts.filter((one) => one !== undefined && one.chain !== ran.chain)).toEqual([]);
  expect([postgres, moment.files, sqlite, redis].filter(Boolean)).toHaveLength(ran.needs.length);
  expect([sqlite, redis, ran, postgres?.base].filter((one) => one !== undefined && one.at > at)).toEqual([]);
  if (postgres === undefined) return;
  expect(postgres.log.log.bases).toContain(postgres.base.base.name);
  expect(postgres.target.kind).toBe(at < postgres.log.log.markAt ? 'time' : 'mark');
}

it('no deletion breaks a moment that the status offers, or changes its release or secrets', async () => {
  const property = fc.property(stories, ([has, all]) => {
    const story = new Story(['files', ...has]);
    for (const one of all) one(story);
    story.thin();
    const from = iso(story.nowMs - days * dayMs);
    const offered = (rounds: Round[]): Span[] =>
      coveredSpans(rounds, story.unchanged)
        .filter(({ to }) => to >= from)
        .map((span) => (span.from < from ? { ...span, from } : span));
    const spans = offered(story.all);
    expect(offered(story.kept)).toEqual(spans);
    expect(essenceOf(lastMoment(story.kept))).toEqual(essenceOf(lastMoment(story.all)));

    const near = story.all.map(({ at }) => iso(Date.parse(at) + 500));
    for (const at of [from, ...near, ...spans.flatMap((span) => [span.from, span.to])].filter((one) => one >= from)) {
      const moment = momentAt(story.kept, at, story.unchanged);
      expect(moment !== null, at).toBe(spans.some((span) => span.from <= at && at <= span.to));
      expect(essenceOf(moment)).toEqual(essenceOf(momentAt(story.all, at, story.unchanged)));
      if (moment !== null) expectRestorable(moment);
    }
  });
  await fc.assert(property, { seed: 1, numRuns: Number(process.env.STORIES ?? 60) });
});

it('ten days with a round each minute leave few rounds, and nothing from before the oldest base of its week', () => {
  const story = new Story(['files', 'log', 'sqlite']);
  for (let minute = 0; minute < 10 * 24 * 60; minute += 1) {
    story.nowMs += minuteMs - 1_000;
    if (minute % (24 * 60) === 0) story.base();
    story.round();
    if (minute % 120 === 119) story.thin();
  }
  expect(story.kept.length).toBeLessThan(130);
  const old = story.kept.filter(({ at }) => at < iso(story.nowMs - (days + 1) * dayMs - minuteMs));
  expect(old.map(({ parts }) => parts)).toEqual([['release']]);
});

it('a base waits for its first log, and a release that has returned stays for the oldest moment', () => {
  const story = new Story(['files', 'log']);
  story.deploy(1, true);
  story.deploy(2, true);
  story.base();
  story.idle(dayMs);
  story.thin();
  // Its new upload fails, so only the first one has it.
  story.release = 1;
  story.round();
  story.nowMs += 9 * dayMs;
  story.round();
  story.thin();
  expect(lastMoment(story.kept)?.release?.release).toBe('release1');

  story.loseSlot();
  story.base();
  story.add(['files']);
  story.nowMs += dayMs;
  story.thin();
  story.round();
  expect(lastMoment(story.kept)).toEqual(lastMoment(story.all));
});

it('the last moment of a lost server outlives the retention until its successor has one, or its rounds are off', () => {
  const story = new Story(['files']);
  const last = lastMoment(story.kept);
  story.nowMs += 100 * dayMs;
  story.thin();
  expect(lastMoment(story.kept)).toEqual(last);
  expect(expiredRounds(story.kept, { days, nowMs: story.nowMs, ended: 'c1 host1' })).toEqual(story.kept);
  story.swap('c2', 'host1');
  story.thin();
  expect(new Set(story.kept.map(({ cluster }) => cluster))).toEqual(new Set(['c2']));
});

it('the last moment has the newest files and Redis, also if they were saved after the last log', () => {
  const story = new Story(['files', 'log', 'redis']);
  story.base();
  story.round();
  story.loseSlot();
  story.nowMs += dayMs;
  story.round(['files', 'redis']);
  const { id } = story.all.at(-1) ?? {};
  expect(lastMoment(story.all)).toMatchObject({ files: { id }, redis: { id } });
});

it.each([
  ['the round soon after it', 9.5, undefined, 'after'],
  ['the nearer round', 2, undefined, 'before'],
  ['the nearer round', 7, undefined, 'after'],
  ['the earlier round while its files were still current', 9.5, 9.8, 'before'],
] as const)('a moment of PostgreSQL gets the files of %s (minute %d of 10)', (_, minute, quietUntil, wanted) => {
  const story = new Story(['files', 'log']);
  story.base();
  story.round();
  const startMs = story.nowMs;
  story.nowMs += 10 * minuteMs;
  story.round();
  const [before, after] = story.all.slice(-2) as [Round, Round];
  if (quietUntil) after.quiet = { from: before.at, to: iso(startMs + quietUntil * minuteMs) };
  expect(momentAt(story.all, iso(startMs + minute * minuteMs), undefined)?.files).toBe({ before, after }[wanted]);
});
