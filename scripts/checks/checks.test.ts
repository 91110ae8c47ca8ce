import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { alive } from '../../test/support/processes.ts';
import { tempDir } from '../../test/support/temp.ts';
import { waitFor } from '../../test/support/wait.ts';
import { isShipped } from './changes.js';
import { runCi } from './ci.js';
import { ciPlan, releaseParts, wholeFilesInCi } from './parts.js';
import { proveRelease } from './release.js';
import { type Part, root, runPart } from './run-part.js';

let dir = '';
let stopper = new AbortController();
beforeEach(() => {
  dir = tempDir('checks');
  stopper = new AbortController();
});

const setup = { name: 'setup', argv: ['true'] };

/** Notes its start and arguments. It fails while the file `fail` has its name, and hangs while `hang` has. */
function part(name: string, more: Partial<Part> = {}): Part {
  const script = `cd "${dir}"; echo "$0" "$@" >> ran
    grep -qsx "$0" hang && : > hanging && exec sleep 600; echo "output of $0"; ! grep -qsx "$0" fail`;
  return { name, argv: ['sh', '-c', script, name], ...more };
}
const make = (what: 'fail' | 'hang', name: string) => writeFileSync(join(dir, what), name);

async function observe(run: (print: (text: string) => void) => Promise<number>) {
  const lines: string[] = [];
  writeFileSync(join(dir, 'ran'), '');
  const code = await run((text) => lines.push(text));
  return { code, text: lines.join('\n'), ran: readFileSync(join(dir, 'ran'), 'utf8').split('\n').filter(Boolean) };
}

async function interrupted<T>(name: string, run: () => Promise<T>): Promise<T> {
  make('hang', name);
  const running = run();
  await waitFor(`${name} to hang`, () => existsSync(join(dir, 'hanging')), { timeoutMs: 30_000 });
  stopper.abort();
  const result = await running;
  make('hang', '');
  stopper = new AbortController();
  return result;
}

describe('a part', () => {
  const run = (one: Part) => runPart(one, { log: join(dir, 'log'), signal: stopper.signal });

  it.each([
    ['all', 2, 2, ''],
    ['some', 1, 2, ''],
    ['all', 1, 2, 'skipped 1 of its tests'],
    ['some', 0, 2, 'ran no test'],
  ] as const)('that wants %s cases and passes %i of %i has the problem "%s"', async (cases, good, total, problem) => {
    const report = JSON.stringify({ numPassedTests: good, numFailedTests: 0, numTotalTests: total });
    const argv = ['sh', '-c', 'echo "$0" > "$(echo "$3" | cut -d = -f 2-)"', report];
    expect(await run({ name: 'suite', argv, cases })).toMatchObject({ problem, passed: good, failed: problem ? 1 : 0 });
  });

  it('fails when its time runs out', async () => {
    const { problem } = await run({ name: 'slow', argv: ['sleep', '600'], limitMs: 1 });
    expect(problem).toContain('took longer than');
  });

  it.each(['SIGINT', 'SIGTERM', 'SIGKILL'] as const)(
    'keeps its processes and files beside another run, and leaves none after %s to its runner',
    async (signal) => {
      vi.stubEnv('TMPDIR', dir);
      onTestFinished(() => void vi.unstubAllEnvs());
      const node = (module: string, code: string): string[] => [
        '-e',
        `import('${new URL(module, import.meta.url)}').then((its) => ${code})`,
      ];
      // The last process is detached, and has none of the part's variables.
      const script = `cd "$0"; "$@"; : > outside; mktemp > inside
        setsid sh -c 'env -i sleep 60 & echo $! > pid; : > hanging; wait' & wait`;
      const record = node('leftovers.js', `its.undoAfterPart('rm', '${dir}/outside')`);
      const untidy = JSON.stringify({ name: 'untidy', argv: ['sh', '-c', script, dir, process.execPath, ...record] });
      const start = `its.runPart(${untidy}, { log: '${dir}/untidy.log', signal: its.interruption() })`;
      const runner = spawn(process.execPath, node('run-part.js', start), { stdio: 'inherit' });
      await waitFor('the part to hang', () => existsSync(join(dir, 'hanging')), { timeoutMs: 30_000 });
      const noted = (name: string): string => readFileSync(join(dir, name), 'utf8').trim();
      const left = () => [alive(Number(noted('pid'))), existsSync(noted('inside')), existsSync(join(dir, 'outside'))];

      await run(setup);
      expect(left()).toEqual([true, true, true]);
      runner.kill(signal);
      await once(runner, 'exit');
      if (signal === 'SIGKILL') await run(setup);
      expect(left()).toEqual([false, false, false]);
    },
  );
});

describe('CI', () => {
  const ci = (...args: string[]) => {
    const steps = [[part('first')], [{ name: 'page', argv: ['no-such-browser'] }], [part('last')]];
    const plan = { setup, steps, whenIdle: [] };
    return observe((print) => runCi(args, { plan, logs: dir, signal: stopper.signal, print }));
  };

  it('fails if a suite cannot run, and still runs the later ones', async () => {
    const { code, text, ran } = await ci();
    expect({ code, ran }).toEqual({ code: 1, ran: ['first', 'last'] });
    expect(text).toMatch(/what failed in page: cannot run.*\n3 passed, 1 failed$/s);
  });

  it('passes without a suite that the caller has excluded, and says so', async () => {
    const { code, text } = await ci('--without', 'page');
    expect(code).toBe(0);
    expect(text).toMatch(/^page +excluded by the caller$/m);
  });

  it('refuses a mistyped name', async () => {
    await expect(ci('--without', 'pag')).rejects.toThrow('no part is called "pag". The parts are: first, page, last');
  });

  it('counts the parts after an interruption as failed', async () => {
    const { code, text } = await interrupted('first', () => ci('--without', 'page'));
    expect(code).toBe(1);
    expect(text).toMatch(/last +FAILED \(not run\).*1 passed, 2 failed$/s);
  });
});

describe('the release proof', () => {
  let repo = '';
  let lastRelease = '';
  let parts: Part[] = [];
  const git = (...args: string[]) => execFileSync('git', args, { cwd: repo, encoding: 'utf8' }).trim();
  const commit = () => {
    git('-c', 'user.name=Ann', '-c', 'user.email=ann@example.com', 'commit', '-qm.', '--allow-empty', '--no-gpg-sign');
    return git('rev-parse', '--short=8', 'HEAD');
  };
  const change = (file: string) => {
    mkdirSync(dirname(join(repo, file)), { recursive: true });
    appendFileSync(join(repo, file), 'changed');
    git('add', file);
    commit();
  };
  const prove = (...args: string[]) =>
    observe((print) =>
      proveRelease(args, {
        setup,
        parts,
        repo,
        lastRelease,
        dir,
        signal: stopper.signal,
        print,
        progress() {},
      }),
    );
  beforeEach(() => {
    repo = tempDir('repo');
    parts = ['lint', 'hosts/a', 'hosts/b'].map((name) => part(name));
    git('init', '-q');
    lastRelease = commit();
    commit();
  });

  it('continues after an interruption that has left half a line', async () => {
    expect(await interrupted('hosts/a', prove)).toMatchObject({ code: 1, ran: ['lint', 'hosts/a'] });
    appendFileSync(join(dir, 'results.jsonl'), '\n{"name":"hosts/a","too');
    expect(await prove()).toMatchObject({ code: 0, ran: ['hosts/a', 'hosts/b'] });
    const { text, ran } = await prove();
    expect(ran).toEqual([]);
    expect(text).toContain('The proof is complete.');
    expect(text).not.toContain('FLAKY');
  });

  it('runs a suite or one part, and is not complete without the others', async () => {
    expect(await prove('hosts')).toMatchObject({ code: 0, ran: ['hosts/a', 'hosts/b'] });
    const { text, ran } = await prove('hosts/b', '--json');
    expect(ran).toEqual(['hosts/b']);
    expect(JSON.parse(text)).toMatchObject({ isProven: false, parts: [{ name: 'hosts/b', state: 'passed' }] });
  });

  it('accepts the results of earlier commits only with --since, and names each commit', async () => {
    const first = commit();
    make('fail', 'hosts/a');
    expect((await prove()).code).toBe(1);
    make('fail', '');
    const fix = commit();
    const { code, text, ran } = await prove('--since', first);
    expect({ code, ran }).toEqual({ code: 0, ran: ['hosts/a'] });
    expect(text).toMatch(new RegExp(`^lint +passed +${first} +0m\\d\\ds.*\nhosts/a +passed +${fix} `, 'm'));
    expect(await prove('--list')).toMatchObject({ code: 1, ran: [], text: expect.stringMatching(/lint +outdated/) });
    await expect(prove('--since', 'nothing')).rejects.toThrow('nothing is no commit in the history');
  });

  it.each([
    ['README.md', []],
    ['docs/guides/demo.svg', []],
    ['sim/mutants/seeds.json', []],
    ['test/hosts/support/fleet.ts', []],
    ['src/index.test.ts', []],
    ['src/cli/testing/fakes.ts', []],
    ['scripts/checks/parts.js', []],
    ['src/index.ts', ['hosts/a']],
    ['src/café.ts', ['hosts/a']],
    ['packaging/files/lib/guard', ['hosts/a']],
    ['scripts/lib/loader.cjs', ['hosts/a']],
    ['package-lock.json', ['hosts/a']],
    ['contrib/examples/site/index.md', ['hosts/a']],
  ])('after a change of %s, repeats %j of the core despite --since', async (file, ran) => {
    parts = [part('hosts/a', { need: 'core' }), part('hosts/b')];
    const first = commit();
    await prove();
    change(file);
    const isProven = ran.length === 0;
    const listed = await prove('--since', first, '--list', '--json');
    expect(JSON.parse(listed.text)).toMatchObject({ isProven, isCoreProven: isProven });
    expect(await prove('--since', first)).toMatchObject({ code: 0, ran });
  });

  it('runs only the core with --core', async () => {
    parts.push(part('apps/a', { need: 'core' }));
    const { code, ran, text } = await prove('--core');
    expect({ code, ran }).toEqual({ code: 0, ran: ['apps/a'] });
    expect(text).toMatch(/ core\n\n1 of 1 .* The core has passed on this code. The proof is not complete.$/);
  });

  it('outdates the core when code is committed during the run', async () => {
    const script =
      'cd "$0"; : > package.json; git add .; git -c user.name=Ann -c user.email=ann@example.com commit -qm. "$1"';
    parts = [part('apps/a', { need: 'core' }), part('fix', { argv: ['sh', '-ec', script, repo, '--no-gpg-sign'] })];
    expect(await prove()).toMatchObject({ code: 1, text: expect.stringMatching(/apps\/a +outdated/) });
  });

  it('takes no result of uncommitted changes for a commit, nor the other way round', async () => {
    await prove('lint');
    writeFileSync(join(repo, 'change'), '');
    const { ran, text } = await prove();
    expect(ran).toHaveLength(3);
    expect(text).toContain('The proof is not complete.');
    rmSync(join(repo, 'change'));
    expect((await prove()).ran).toEqual(['hosts/a', 'hosts/b']);
  });

  it('prints fresh seeds, keeps them until they pass, and marks a part that passes without a fix', async () => {
    parts = [part('sim', { seeds: 10 })];
    make('fail', 'sim');
    const { ran, text } = await prove();
    const seed = Number(ran[0]?.split(' ')[2]);
    expect(text).toContain(`seeds ${seed} to ${seed + 9}`);
    make('fail', '');
    expect(await prove()).toMatchObject({ ran, text: expect.stringContaining('FLAKY') });
    expect((await prove('--again')).ran).not.toEqual(ran);
  });

  describe('with fresh seeds', () => {
    const seedsIn = (ran: string[]) => ran.map((line) => line.split(' ')[2]);
    beforeEach(() => {
      parts = [
        part('fresh/a', { need: 'fresh seeds', seeds: 10 }),
        part('sim/a', { need: 'core', seeds: 10, repeats: 'fresh/a' }),
      ];
    });

    it('repeats them in the core after each change, and draws no others', async () => {
      const [seed] = seedsIn((await prove('fresh')).ran);
      for (const file of ['src/a.ts', 'src/b.ts']) {
        change(file);
        expect(await prove()).toMatchObject({ code: 0, ran: [`sim/a --seed ${seed} --seeds 10`] });
      }
    });

    it('does not pass the core before they have passed', async () => {
      expect(await prove('--core')).toMatchObject({ code: 1, ran: [] });
      make('fail', 'fresh/a');
      expect(await prove()).toMatchObject({ code: 1, ran: [expect.stringMatching(/^fresh/)] });
    });

    it('does not repeat them on the same code', async () => {
      const { code, ran, text } = await prove();
      expect({ code, ran }).toEqual({ code: 0, ran: [expect.stringMatching(/^fresh/)] });
      expect(text).toContain('The proof is complete.');
    });

    it('repeats the latest ones', async () => {
      await prove();
      const latest = seedsIn((await prove('fresh/a')).ran);
      change('src/a.ts');
      expect(seedsIn((await prove('--core')).ran)).toEqual(latest);
    });

    it('takes none of the last release', async () => {
      const [old] = seedsIn((await prove()).ran);
      lastRelease = git('rev-parse', 'HEAD');
      commit();
      expect(await prove('--core')).toMatchObject({ code: 1, ran: [] });
      const { code, ran } = await prove();
      expect(code).toBe(0);
      expect(seedsIn(ran)).not.toContain(old);
    });
  });

  it('runs no file twice on the same system', () => {
    const runs = releaseParts().flatMap(({ argv, env }) =>
      argv.filter((word) => word.endsWith('.test.ts')).map((file) => JSON.stringify([file, env])),
    );
    expect(runs.filter((one, at) => runs.indexOf(one) !== at)).toEqual([]);
  });

  it('counts every file as shipped that the programs or their packing import', async () => {
    const { metafile } = await build({
      entryPoints: ['scripts/package.js', 'src/cli/main.ts', 'src/root/programs/*.ts'],
      absWorkingDir: root,
      ...{ bundle: true, platform: 'node', format: 'esm', packages: 'external', splitting: true },
      ...{ metafile: true, write: false, outdir: dir },
    });
    expect(Object.keys(metafile.inputs).filter((file) => !isShipped(file))).toEqual([]);
  });

  it('has every file of tests with real processes that CI does not run whole', () => {
    const files = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.test.ts') && !/^(scenarios|support)\//.test(file))
      .map((file) => `test/${file}`);
    const words = releaseParts().flatMap(({ argv }) => argv);
    expect(files.filter((file) => !words.includes(file) && !wholeFilesInCi().includes(file))).toEqual([]);
  });

  it('repeats no command of CI, and no file that CI runs whole', () => {
    const inCi = [...ciPlan.steps.flat(), ...ciPlan.whenIdle].map(({ argv }) => argv.join(' '));
    const repeats = ({ argv, env }: Part): boolean =>
      env === undefined && (inCi.includes(argv.join(' ')) || argv.some((word) => wholeFilesInCi().includes(word)));
    expect(releaseParts().filter(repeats)).toEqual([]);
  });
});
