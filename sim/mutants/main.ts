/**
 * `npm run sim:mutants` removes one safeguard at a time and runs seeds until a checker fails. It exits with 1 if a
 * mutant survives, which means that a checker is missing or the safeguard is dead code.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { readOptions } from '../options.ts';
import { allMutants, makeAll } from './make.ts';
import { readRemembered, writeRemembered } from './remembered.ts';
import { tryAll, type Verdict } from './try-all.ts';

const help = `npm run sim:mutants -- [options]

  --only TEXT  the mutants whose name has TEXT in it (default: all)
  --seeds N    the last seed of the search for a mutant that no remembered seed catches (default 12000)
  --write      remembers three seeds for each mutant in sim/mutants/caught-by.json; those that still catch it stay
  --jobs J     processes (default: one per core)

Exit code 0: every one was caught; 1 otherwise; 2: wrong usage.
`;

const options = readOptions(help, {
  numbers: { seeds: 12_000, jobs: availableParallelism() },
  texts: { only: '' },
  flags: ['write'],
});

/** A code change alters what seeds do, but rarely for this many at once. */
const rememberedEach = 3;

function printVerdict({ made: { mutant }, caught: [first], searched, error }: Verdict): void {
  const where = searched ? ', after a search' : '';
  const found =
    first === undefined ? error || 'SURVIVED' : `${first.promise} in seed ${first.seed}${where}: ${first.text}`;
  process.stdout.write(`${first === undefined ? 'not ok' : 'ok'}  ${mutant.name} (${mutant.promise}): ${found}\n`);
}

async function main(): Promise<number> {
  const chosen = allMutants.filter(({ name }) => name.includes(options.only));
  const limits = { jobs: options.jobs, last: options.seeds, wanted: options.write ? rememberedEach : 1 };
  const remembered = readRemembered();
  const verdicts: Verdict[] = [];
  const onVerdict = (verdict: Verdict): void => {
    verdicts.push(verdict);
    printVerdict(verdict);
    if (!options.write || verdict.error !== '') return;
    // Save now, so that an interrupted run keeps the results of its searches.
    remembered[verdict.made.mutant.name] = verdict.caught.map(({ seed }) => seed).sort((one, two) => one - two);
    writeRemembered(
      remembered,
      allMutants.map(({ name }) => name),
    );
  };
  const dir = await mkdtemp(join(tmpdir(), 'claudecluster-mutants-'));
  try {
    await tryAll(await makeAll(dir, chosen, options.jobs), remembered, limits, onVerdict);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
  const missed = verdicts.filter(({ caught }) => caught.length === 0).length;
  process.stdout.write(`${verdicts.length - missed} of ${verdicts.length} mutants caught\n`);
  const searched = verdicts.filter((one) => one.searched).length;
  if (searched > 0 && !options.write) {
    const why = 'no seed in sim/mutants/caught-by.json catches them';
    process.stdout.write(
      `${searched} needed a search because ${why}. To update the file: npm run sim:mutants -- --write\n`,
    );
  }
  return missed === 0 ? 0 : 1;
}

process.exitCode = await main();
