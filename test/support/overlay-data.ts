/** An image that writes outside `data`, and its owner's next steps. `dev up` and installed hosts both run them. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { layerEntriesMin } from '../../src/release/choose-layers.ts';
import { busyboxImage, writeImage } from './images.ts';

export interface OverlayStage {
  /** Returns both outputs, and expects the exit code. */
  cli(args: string[], code: number, input?: string): Promise<{ stdout: string; stderr: string }>;
  /** A new project's directory, for this process and for the command. */
  createProject(): { dir: string; path: string };
}

/** Each process renders its configuration, and then runs the scripts that a test leaves in the state directory. */
const files = {
  'bin/entry': `#!/bin/sh -e
    echo "key=$API_KEY" > /app/conf/rendered; sed -i s/template/rendered/ /app/index.html; exec "$@"`,
  'bin/obey': `#!/bin/sh
    job=$STATE_DIRECTORY/$1-$CLAUDECLUSTER_VERSION
    while sleep 0.1; do mv $job.sh $job.now 2> /dev/null && { sh -e $job.now > $job.part 2>&1; mv $job.part $job.out; }; done`,
  'bin/web': `#!/bin/sh
    [ -z "$FAILS" ] || exit 1
    [ ! -e web.pid ] || exit 1; [ -z "$LOCKS" ] || echo $$ > web.pid
    echo start >> /var/starts; [ -e store/config ] || echo "made by $CLAUDECLUSTER_VERSION" > store/config
    trap '[ ! -e /run/late ] || echo late > store/late; kill $(jobs -p); exit' TERM
    obey web & httpd -f -p 127.0.0.1:$PORT & wait`,
  'app/index.html': 'template\n',
  'app/conf/defaults': 'shipped\n',
  'app/store/.gitkeep': '',
  'app/store/index.html': '',
  'var/': {},
  ...Object.fromEntries(Array.from({ length: layerEntriesMin }, (_, index) => [`usr/lib/${index}`, 'in a layer\n'])),
};

const patiently = { timeout: 120_000, interval: 1_000 };

export function createNotes({ cli, createProject }: OverlayStage, name: string) {
  const both = async (args: string[], code = 0, input?: string): Promise<string> => {
    const { stdout, stderr } = await cli(args, code, input);
    return stdout + stderr;
  };
  const run = async (script: string): Promise<string> =>
    (await cli(['run', name, '--', 'sh', '-ec', script], 0)).stdout;
  return {
    both,
    run,
    deploy(version: string, fields: object = {}, { code = 0, flags = [] as string[] } = {}): Promise<string> {
      const { dir, path } = createProject();
      writeImage(join(dir, 'image.tar'), busyboxImage(files, { Entrypoint: ['entry'], Cmd: ['web'] }));
      const manifest = { name, image: { archive: 'image.tar' }, domain: `${name}.localhost`, soak: '1s', ...fields };
      writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(manifest));
      return both(['deploy', path, '--version', version, '--yes', ...flags], code);
    },
    /** Returns what the script prints in that process. */
    inside(version: string, script: string, process = 'web'): Promise<string> {
      const job = `$STATE_DIRECTORY/${process}-${version}`;
      const wait = `for i in $(seq 600); do [ -e ${job}.out ] || sleep 0.1; done`;
      return run(
        `cat > ${job}.new << 'END'\n${script}\nEND\nmv ${job}.new ${job}.sh; ${wait}; cat ${job}.out; rm ${job}.out`,
      );
    },
    async conditions(): Promise<string> {
      const { stdout } = await cli(['services', 'show', name, '--json'], 0);
      return JSON.stringify(JSON.parse(stdout)).match(/"code":"service\.data-in-overlay".*?"next":".*?"/)?.[0] ?? '';
    },
  };
}

/** From a forgotten `data` line to a rollback across it. */
export async function keepForgottenData(stage: OverlayStage): Promise<void> {
  const { both, run, deploy, inside, conditions } = createNotes(stage, 'notes');
  const worker = { processes: { worker: 'obey worker' } };

  await deploy('1.0.0', worker);
  const written = 'cat index.html store/config; echo changed > /usr/lib/0.tmp; cat /usr/lib/0 /usr/lib/0.tmp';
  expect(await inside('1.0.0', written)).toBe('rendered\nmade by 1.0.0\nin a layer\nchanged\n');
  expect(await inside('1.0.0', 'ls store', 'worker')).toBe('index.html\n');
  const { stderr } = await stage.cli(['run', 'notes', '--', 'touch', '/app/from-run'], 0);
  expect(stderr.match(/thrown away/g)).toHaveLength(1);
  expect(await run('ls')).not.toContain('from-run');

  // Neither a second start nor disposable files are data.
  await inside('1.0.0', 'mkdir -p cache log; echo 1 > cache/page; echo 1 > log/access; echo 1 > web.pid');
  await both(['restart', 'notes', '--yes']);
  await expect.poll(() => inside('1.0.0', 'cat /var/starts cache/page'), patiently).toBe('start\nstart\n1\n');
  expect(await deploy('1.1.0', worker)).toContain('starts beside the old process');
  expect(await inside('1.1.0', 'cat /var/starts; mkdir store/2027; echo first > store/2027/note')).toBe('start\n');

  const refusal = await deploy('1.2.0', worker, { code: 3 });
  expect(refusal).toContain('has written 1 file in store');
  expect(refusal).toContain('`data: [store]`');
  await expect.poll(conditions, patiently).toContain('it has written data in store');

  await both(['secrets', 'set', 'notes', 'API_KEY', '--yes'], 0, 'second-key');
  const kept = 'cat store/2027/note store/config';
  expect(await inside('1.1.0', `cat conf/rendered /var/starts; ${kept}`)).toBe(
    'key=second-key\nstart\nfirst\nmade by 1.1.0\n',
  );

  expect(await both(['rollback', 'notes', '1.0.0', '--yes'])).toContain('takes 2 files in store along');
  expect(await inside('1.0.0', `${kept}; rm store/index.html; echo second >> store/2027/note`)).toBe(
    'first\nmade by 1.1.0\n',
  );

  const listed = { ...worker, data: ['store'] };
  await deploy('2.0.0', { ...listed, env: { FAILS: 'yes' } }, { code: 4 });
  await inside('1.0.0', 'echo third >> store/2027/note');
  await deploy('2.1.0', { ...listed, releaseCommand: ['sh', '-ec', 'echo migrated >> store/2027/note'] });
  const notes = 'first\nsecond\nthird\nmigrated\n';
  expect(await run(`${kept}; ls store; echo fourth >> store/2027/note`)).toBe(`${notes}made by 1.1.0\n2027\nconfig\n`);
  await expect.poll(conditions, patiently).toBe('');

  expect(await both(['rollback', 'notes', '1.0.0', '--yes'])).not.toContain('no longer sees');
  expect(await inside('1.0.0', 'cat store/2027/note; echo fifth >> store/2027/note')).toBe(`${notes}fourth\n`);
  expect(await deploy('2.2.0', worker, { code: 3 })).toContain('`data: [store]`');
  await deploy('2.3.0', listed);
  expect(await run('cat store/2027/note')).toBe(`${notes}fourth\nfifth\n`);
}

/** Data that appears after the plan, a false alarm, a job's files, and data that its owner gives up. */
export async function handleOtherWrites(stage: OverlayStage): Promise<void> {
  const { both, deploy, inside } = createNotes(stage, 'diary');

  await deploy('1.0.0');
  await inside('1.0.0', 'touch /run/late');
  expect(await deploy('1.1.0')).toContain('starts beside the old process');
  await expect.poll(() => inside('1.1.0', 'cat store/late || true'), patiently).toBe('late\n');

  await deploy('1.2.0', {}, { flags: ['--accept-empty-data'] });
  expect(await inside('1.2.0', 'ls store; echo edited > conf/defaults')).toBe('config\nindex.html\n');
  expect(await deploy('1.3.0', {}, { code: 3 })).toContain('If they may be deleted, write `writable: [conf]`');

  const job = { writable: ['conf'], afterCommand: ['sh', '-ec', 'mkdir /exports; echo 1 > /exports/report'] };
  await deploy('1.3.0', job);
  expect(await inside('1.3.0', 'cat conf/defaults')).toBe('shipped\n');
  expect(await deploy('1.4.0', { writable: ['conf'] }, { code: 3 })).toContain('has written 1 file in /exports');
  await deploy('1.4.0', { writable: ['conf'], data: ['/exports'] });
  expect(await inside('1.4.0', 'cat /exports/report')).toBe('1\n');

  await inside('1.4.0', 'echo kept > diary.db');
  expect(await deploy('1.4.1', { writable: ['conf'], data: ['/exports'] })).toContain('takes 1 file in /app along');
  expect(await inside('1.4.1', 'cat diary.db; rm diary.db')).toBe('kept\n');

  const readOnly = { image: { archive: 'image.tar', readOnly: true }, data: ['/exports'], ready: '10s' };
  expect(await deploy('1.5.0', readOnly, { code: 4 })).toContain('Read-only file system');

  await deploy('1.6.0', { data: ['/exports'], overlap: true, env: { LOCKS: 'yes' } });
  expect(await both(['restart', 'diary', '--yes'])).toContain('restarts in place');
  await both(['services', 'remove', 'diary', '--yes']);
}
