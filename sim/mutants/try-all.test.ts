import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import type { Made } from './make.ts';
import { tryAll, type Verdict } from './try-all.ts';

const dir = mkdtempSync(join(tmpdir(), 'claudecluster-try-all-'));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

/** What stands in for a bundle: these seeds break a promise in it. It does not end by itself before its last seed. */
function bundleThatBreaks(name: string, broken: number[]): string {
  const file = join(dir, `${name}.cjs`);
  writeFileSync(
    file,
    `const value = (name) => process.argv[process.argv.indexOf(name) + 1];
const of = (seed) => ${JSON.stringify(broken)}.includes(seed);
const print = (seed) => console.log(JSON.stringify({ seed, promise: 'P1', text: 'broken' }));
if (process.argv.includes('--these')) {
  const found = value('--these').split(',').map(Number).filter(of);
  for (const seed of process.argv.includes('--stop-at-first') ? found.slice(0, 1) : found) print(seed);
  console.log('{"sum":{}}');
} else {
  const [first, step] = [Number(value('--seed')), Number(value('--step'))];
  const last = first + Number(value('--seeds')) - 1;
  for (let seed = first; seed <= Math.min(last, 100); seed += step) if (of(seed)) print(seed);
  if (last > 100) setInterval(() => undefined, 1_000);
  else console.log('{"sum":{}}');
}
`,
  );
  return file;
}

const sound = bundleThatBreaks('sound', [7]);
const made = (name: string, broken: number[]): Made => ({
  mutant: { name, promise: 'P1', changes: [] },
  file: bundleThatBreaks(name, broken),
  sound,
  error: '',
});

async function verdictOn(one: Made, seeds: number[], { last = 1_000, wanted = 1 } = {}): Promise<Verdict | undefined> {
  const verdicts: Verdict[] = [];
  const limits = { jobs: 2, last, wanted };
  await tryAll([one], { [one.mutant.name]: seeds }, limits, (verdict) => void verdicts.push(verdict));
  return verdicts[0];
}

const seedsOf = (verdict: Verdict | undefined): number[] | undefined =>
  verdict?.caught.map(({ seed }) => seed).sort((one, two) => one - two);

describe('mutants', () => {
  it('are caught by a seed that is remembered, without a search', async () => {
    const verdict = await verdictOn(made('remembered', [3, 40, 50]), [12, 40, 50]);
    expect(verdict).toMatchObject({ searched: false, caught: [{ seed: 40 }] });
  });

  it('are searched for when no seed that is remembered catches them any more, and the search ends at the first catch', async () => {
    const verdict = await verdictOn(made('stale', [31]), [12, 40]);
    expect(verdict).toMatchObject({ searched: true, caught: [{ seed: 31 }] });
  });

  it('are not caught by a seed that also fails without the mutation', async () => {
    expect(await verdictOn(made('unsound', [7]), [7], { last: 50 })).toMatchObject({ caught: [], error: '' });
  });

  it('keep the seeds that still catch them and replace the others', async () => {
    const verdict = await verdictOn(made('renewed', [5, 7, 40]), [12, 40], { last: 50, wanted: 3 });
    expect(seedsOf(verdict)).toEqual([5, 40]);
  });
});
