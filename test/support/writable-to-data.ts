/** A service that keeps its orders under `writable`, and moves them to `data`. `dev up` and installed hosts both run it. */
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { busyboxImage, withoutOverlayNote, writeImage } from './images.ts';

export interface Stage {
  /** Returns both outputs, and expects the exit code. */
  cli(args: string[], code: number): Promise<string>;
  /** A new project's directory, for this process and for the command. */
  createProject(): { dir: string; path: string };
}

/** Each process writes once more when it stops, and the worker takes its time. */
const scripts = {
  'web.sh': `trap 'echo "web $CLAUDECLUSTER_VERSION" >> var/orders; kill $!; exit' TERM
    [ -z "$FAILS" ] || { echo trial >> var/orders; echo trial > var/orders-wal; exit 1; }
    echo page > tmp/page; $BUSYBOX httpd -f -p 127.0.0.1:$PORT & wait`,
  'worker.sh': `trap 'sleep 2; echo "worker $CLAUDECLUSTER_VERSION" >> var/orders; kill $!; exit' TERM
    sleep 9999 & wait`,
  'var/settings': 'shipped\n',
};

export function writeProject(dir: string, kind: 'directory' | 'image', fields: object): void {
  if (kind === 'image') {
    const files = Object.fromEntries(Object.entries(scripts).map(([path, text]) => [`app/${path}`, text]));
    writeImage(join(dir, 'image.tar'), busyboxImage(files));
  } else {
    mkdirSync(join(dir, 'var'), { recursive: true });
    for (const [path, text] of Object.entries(scripts)) writeFileSync(join(dir, path), text);
    copyFileSync('/bin/busybox', join(dir, 'busybox'));
  }
  const manifest = {
    name: kind,
    domain: `${kind}.localhost`,
    soak: '1s',
    run: 'sh web.sh',
    processes: { worker: 'sh worker.sh' },
    ...(kind === 'image' && { image: { archive: 'image.tar' } }),
    ...fields,
  };
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(manifest));
}

export async function moveWritableToData({ cli, createProject }: Stage, kind: 'directory' | 'image'): Promise<void> {
  const deploy = (version: string, fields: object, { code = 0, flag = '--yes', FAILS = '' } = {}): Promise<string> => {
    const { dir, path } = createProject();
    writeProject(dir, kind, { env: { FAILS, BUSYBOX: kind === 'image' ? '' : './busybox' }, ...fields });
    return cli(['deploy', path, '--version', version, flag], code);
  };
  const run = async (script: string): Promise<string> =>
    withoutOverlayNote(await cli(['run', kind, '--', 'sh', '-ec', script], 0));
  const orders = async (): Promise<string[]> => (await run('cat var/orders')).trim().split('\n');
  const written = kind === 'image' ? '/app/var' : 'var';
  const before = { writable: [written, 'tmp'] };
  const after = { writable: ['tmp'], data: ['var'], overlap: true };

  await deploy('1.0.0', before);
  expect(await deploy('1.1.0', before, { flag: '--dry-run' })).not.toContain('will not see');
  await run('echo first > var/orders; echo changed > var/settings');
  const plan = await deploy('1.1.0', before, { flag: '--dry-run' });
  expect(plan).toContain(`will not see: 2 files in ${written}. To keep them`);

  const failed = await deploy('2.0.0', after, { code: 4, FAILS: 'yes' });
  expect(failed).toContain('var changes from `writable` to `data`');
  expect(failed).not.toContain('will not see');
  await run('echo second >> var/orders');

  const moved = await deploy('2.1.0', { ...after, releaseCommand: ['sh', '-ec', 'echo migrated >> var/orders'] });
  expect(moved).toContain('restarts in place');
  const stop = ['web 1.0.0', 'worker 1.0.0'];
  expect(await orders()).toEqual(['first', ...stop, 'second', 'migrated', ...stop]);
  expect(await run('cat var/settings; ls var/; echo third >> var/orders')).toBe('changed\norders\nsettings\n');
  expect(await run('find "$STATE_DIRECTORY/.claudecluster-data/.claudecluster-aside" -name orders-wal')).toContain(
    '-attempt/var/orders-wal',
  );

  expect(await deploy('2.2.0', after)).toContain('starts beside the old process');

  // The data has been committed, so the older files of the rollback target do not replace it.
  await cli(['rollback', kind, '1.0.0', '--yes'], 0);
  await run('touch var/photo');
  await deploy('2.4.0', after);
  expect(await orders()).toContain('third');
  expect(await run('ls var/')).toBe('orders\nphoto\nsettings\n');
  expect(await cli(['logs', kind], 0)).toContain('kept the existing data in var/orders');
}
