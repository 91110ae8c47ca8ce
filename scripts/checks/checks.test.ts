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
import { coverageOf, unusedWords } from './topics.js';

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
  let parts: Part[] = [];
  let clock = () => 0;
  const git = (...args: string[]) => execFileSync('git', args, { cwd: repo, encoding: 'utf8' }).trim();
  const commit = () => {
    git('add', '.');
    git('-c', 'user.name=Ann', '-c', 'user.email=ann@example.com', 'commit', '-qm.', '--allow-empty', '--no-gpg-sign');
    return git('rev-parse', '--short=8', 'HEAD');
  };
  const edit = (file: string, text = 'changed') => {
    mkdirSync(dirname(join(repo, file)), { recursive: true });
    appendFileSync(join(repo, file), text);
  };
  const prove = (...args: string[]) =>
    observe((print) =>
      proveRelease(args, {
        setup,
        parts,
        repo,
        logs: dir,
        nowMs: clock,
        signal: stopper.signal,
        print,
        progress: print,
      }),
    );
  beforeEach(() => {
    repo = tempDir('repo');
    parts = ['lint', 'hosts/a', 'hosts/b'].map((name) => part(name));
    clock = () => 0;
    mkdirSync(join(repo, 'test'));
    git('init', '-q');
    commit();
  });

  it('continues after an interruption', async () => {
    expect(await interrupted('hosts/a', prove)).toMatchObject({ code: 1, ran: ['lint', 'hosts/a'] });
    expect(await prove()).toMatchObject({ code: 0, ran: ['hosts/a', 'hosts/b'] });
    const { text, ran } = await prove();
    expect(ran).toEqual([]);
    expect(text).toContain('The proof is complete.');
    expect(text).not.toContain('FLAKY');
  });

  it('continues in another clone, and names the commit of each part', async () => {
    const first = commit();
    make('fail', 'hosts/a');
    expect((await prove()).code).toBe(1);
    make('fail', '');
    const second = commit();
    const clone = join(tempDir('clone'), 'repo');
    git('clone', '-q', '.', clone);
    repo = clone;
    const { code, text, ran } = await prove();
    expect({ code, ran }).toEqual({ code: 0, ran: ['hosts/a'] });
    expect(text).toMatch(new RegExp(`^lint +passed +${first} +0m\\d\\ds.*\nhosts/a +passed +${second} `, 'm'));
  });

  it('runs a suite or one part, and is not complete without the others', async () => {
    expect(await prove('hosts')).toMatchObject({ code: 0, ran: ['hosts/a', 'hosts/b'] });
    expect((await prove('hosts/b')).ran).toEqual(['hosts/b']);
    const { code, text } = await prove('hosts/b', 'lint', '--list', '--json');
    expect(code).toBe(1);
    expect(JSON.parse(text)).toMatchObject({ isProven: false, parts: [{ state: 'passed' }, { state: 'not run' }] });
    expect((await prove('hosts/b', '--list')).code).toBe(0);
  });

  it('takes no pass for a part that has failed since', async () => {
    await prove();
    make('fail', 'lint');
    await prove('lint');
    expect(await prove('--list')).toMatchObject({ code: 1, text: expect.stringMatching(/^lint +FAILED/m) });
  });

  it('takes no pass of a commit that is not in the history', async () => {
    commit();
    await prove();
    git('reset', '-q', 'HEAD^');
    expect((await prove('--list')).text).toMatch(/^lint +outdated .* not in the history/m);
  });

  it.each([
    ['README.md', []],
    ['docs/guides/move.md', []],
    ['sim/mutants/seeds.json', []],
    ['test/hosts/support/fleet.ts', []],
    ['src/deploy/snapshots/save.test.ts', []],
    ['src/cli/testing/fakes.ts', []],
    ['scripts/checks/parts.js', []],
    ['test/hosts/snapshots.test.ts', ['hosts/snapshots']],
    ['docs/guides/snapshots.md', ['hosts/snapshots']],
    ['src/deploy/snapshots/save.ts', ['hosts/snapshots', 'apps/go']],
    ['src/guard/proxy/config.ts', ['cluster/proxy', 'apps/go']],
    ['src/base/café.ts', ['apps/go']],
    ['packaging/files/lib/guard', ['apps/go']],
    ['scripts/lib/loader.cjs', ['apps/go']],
    ['package-lock.json', ['apps/go']],
  ])('after a change of %s, repeats %j', async (file, due) => {
    const withFile = part('hosts/snapshots');
    withFile.argv.push('test/hosts/snapshots.test.ts');
    edit('test/hosts/snapshots.test.ts', "guideBlock('snapshots.md', 'Restore')");
    parts = [withFile, part('cluster/proxy'), part('apps/go', { isCore: true })];
    commit();
    await prove();
    edit(file);
    commit();
    const listed = await prove('--list', '--json');
    expect(JSON.parse(listed.text)).toMatchObject({
      isProven: due.length === 0,
      isCoreProven: !due.includes('apps/go'),
    });
    const { code, ran } = await prove();
    expect({ code, due: ran.map((line) => line.split(' ')[0]) }).toEqual({ code: 0, due });
  });

  it('runs only the core with --core', async () => {
    parts.push(part('apps/a', { isCore: true }));
    const { code, ran, text } = await prove('--core');
    expect({ code, ran }).toEqual({ code: 0, ran: ['apps/a'] });
    expect(text).toMatch(/ core\n\n1 of 1 .* The core has passed on this code. The proof is not complete.$/);
  });

  it('starts only the parts that fit into a slice', async () => {
    const passed = { commit: commit(), tests: 1 };
    const record = {
      lint: { passed: { ...passed, seconds: 601 } },
      'hosts/a': { passed: { ...passed, seconds: 500 } },
    };
    edit('test/proof.json', JSON.stringify(record));
    clock = () => (readFileSync(join(dir, 'ran'), 'utf8') === '' ? 0 : 600_000);
    expect(await prove('--again', '--minutes', '10')).toMatchObject({ code: 0, ran: ['hosts/a'] });
    await expect(prove('--minutes', 'soon')).rejects.toThrow('--minutes takes a positive number');
  });

  it('records no result of code that changes during the run', async () => {
    parts = [part('fix', { argv: ['touch', join(repo, 'package.json')] })];
    expect((await prove()).text).toMatch(/not recorded, because package.json differed.*^fix +not run/ms);
  });

  it('takes no result of uncommitted code for a commit, nor the other way round', async () => {
    parts = [part('apps/a', { isCore: true }), part('apps/b', { isCore: true })];
    await prove('apps/a');
    edit('src/index.ts');
    const { ran, text } = await prove();
    expect(ran).toHaveLength(2);
    expect(text).toMatch(/^apps\/a +outdated .* src\/index.ts$/m);
    rmSync(join(repo, 'src/index.ts'));
    expect((await prove()).ran).toEqual(['apps/b']);
  });

  it('refuses a record with an unfinished merge, and leaves it alone', async () => {
    edit('test/proof.json', '<<<<<<< HEAD\n');
    await expect(prove()).rejects.toThrow('test/proof.json is damaged');
    expect(readFileSync(join(repo, 'test/proof.json'), 'utf8')).toBe('<<<<<<< HEAD\n');
  });

  it('prints fresh seeds, keeps them until they pass, and marks a part that passes without a fix', async () => {
    parts = [part('sim', { seeds: 10 })];
    make('fail', 'sim');
    const { ran, text } = await prove();
    expect(text).toContain(`seeds from ${ran[0]?.split(' ')[2]}`);
    make('fail', '');
    expect(await prove()).toMatchObject({ ran, text: expect.stringContaining('FLAKY') });
    expect((await prove('--again')).ran).not.toEqual(ran);
  });

  it('has 20,000 fresh seeds and the mutants in its core', () => {
    const core = releaseParts().filter(({ isCore }) => isCore);
    expect(core.reduce((sum, { seeds = 0 }) => sum + seeds, 0)).toBeGreaterThanOrEqual(20_000);
    expect(core.map(({ name }) => name)).toContain('sim/mutants');
  });

  it('has a topic for every part, and no word in a topic that matches nothing', () => {
    const files = execFileSync('git', ['ls-files'], { cwd: root, encoding: 'utf8' }).split('\n').filter(isShipped);
    const uncovering = releaseParts().filter((one) => !files.some(coverageOf(one, root)));
    expect(uncovering.map(({ name }) => name)).toEqual([]);
    expect(unusedWords(files, releaseParts())).toEqual([]);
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
