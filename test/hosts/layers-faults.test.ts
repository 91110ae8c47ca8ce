/** Damage to a layer, and power cuts while one is imported or pruned. The faults hit host2, and host1 leads. */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  watch,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { isBuildHash } from '../../src/base/build-hash.ts';
import { readLayers } from '../../src/release/layers.ts';
import { waitFor } from '../support/wait.ts';
import { property, state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { formOf, layersOn } from './support/layers.ts';
import {
  type App,
  change,
  dataOf,
  deploy,
  expectCommitted,
  listServices,
  recoverAfterFailures,
  unitOf,
  waitForAnswer,
  waitForResult,
  writeApp,
} from './support/services.ts';

const { at, hosts } = useHosts(2, { defaults: 'keepReleases: 1\n' });
recoverAfterFailures(hosts);

const stored = (path: string): string => state(at(1), `services/shop/${path}`);
const library = '// throw\n';
const libraryFile = (): string => stored(`layers/${layersOn(at(1), 'shop')[0]}/node_modules/library/index.js`);
const first = `if (fs.readdirSync('node_modules').length === 0) fs.writeFileSync(process.env.STATE_DIRECTORY + '/saw-nothing', '');
  await import('library');`;

/** Versions with the same `edition` share their layer. */
function appWith(edition: string): App {
  const app = writeApp(at(0), { first, manifest: { soak: '0s' } });
  const dir = join(at(0).root, app.dir, 'node_modules/library');
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, 'index.js'), library);
  for (let file = 0; file < 1_000; file += 1) writeFileSync(join(dir, `${file}.txt`), `${edition} ${file}`);
  return app;
}

const hashReleases = (): Promise<string> => at(1).ok(['systemctl', 'start', 'claudecluster-verify@shop.service']);

/** The file keeps its size and its time. */
function flipByte(): void {
  const { atime, mtime } = statSync(libraryFile());
  writeFileSync(libraryFile(), library.replace('/', '.'));
  utimesSync(libraryFile(), atime, mtime);
}

async function waitForRepair(): Promise<void> {
  const isRepaired = async (): Promise<boolean> =>
    readFileSync(libraryFile(), 'utf8') === library && (await listServices(at(0)))[0]?.notes === undefined;
  await waitFor('the repair of the layer', isRepaired, { timeoutMs: 90_000, everyMs: 1_000 });
}

/** Deploys, and cuts the power when a directory changes and `isDue` holds. Returns whether that has happened. */
async function deployWithPowerCut(app: App, dir: string, isDue: () => boolean): Promise<boolean> {
  let restarted: Promise<void> | undefined;
  const watcher = watch(stored(dir), () => {
    if (isDue()) restarted ??= at(1).cutPower().then(at(1).boot);
  });
  const result = await deploy(at(0), app).finally(() => watcher.close());
  if (restarted === undefined) {
    expectCommitted(result);
    return false;
  }
  await restarted;
  await waitUntilHealthy(at(0), 2);
  await waitForResult(at(0), 'shop');
  await hashReleases();
  expect(existsSync(stored('data/damaged.json'))).toBe(false);
  const again = await deploy(at(0), app);
  expect(again.code, again.text).toBe(0);
  await waitForAnswer(at(1), app);
  return true;
}

it('a deleted layer is damage that another host repairs, and no process sees an empty directory', async () => {
  const app = appWith('a');
  expectCommitted(await deploy(at(0), app));
  expect(formOf(at(1), 'shop')).toBe('layered');
  rmSync(stored(`layers/${layersOn(at(1), 'shop')[0]}`), { recursive: true });
  await at(1).run(['systemctl', 'restart', unitOf('shop')]);
  await hashReleases();
  await waitForRepair();
  await waitForAnswer(at(1), app);
  expect(existsSync(dataOf(at(1), 'shop', 'saw-nothing'))).toBe(false);
});

it('the hourly hash finds a flipped byte in a layer, and the repair reaches the running process', async () => {
  flipByte();
  await hashReleases();
  await waitForRepair();
  const pid = await property(at(1), unitOf('shop'), 'MainPID');
  expect(await at(1).ok(['cat', `/proc/${pid}/cwd/node_modules/library/index.js`])).toBe(library);
});

it('a release that fails through a flipped byte in its layer is not blocked', async () => {
  const app = appWith('a');
  flipByte();
  const failed = await deploy(at(0), app);
  expect(failed.text).toContain('copy of the release was damaged: node_modules/library/index.js has different content');
  await waitForRepair();
  expectCommitted(await deploy(at(0), app));
});

it.each([
  ['the record of its mounts', 'mounts'],
  ['the layer', 'layers'],
])('a power cut while an import writes %s damages nothing', async (_, dir) => {
  expect(await deployWithPowerCut(appWith(dir), dir, () => true)).toBe(true);
});

it('a power cut while a layer is pruned damages nothing, and only the layers of kept releases stay', async () => {
  const layersOfKept = (): string[] => {
    const layers = readdirSync(stored('releases'))
      .filter(isBuildHash)
      .flatMap((hash) => readLayers(stored(''), hash));
    return [...new Set(layers.map(({ id }) => id))].sort();
  };
  const before = layersOfKept();
  const hasLostItsLastRelease = (): boolean => layersOfKept().length < before.length;
  let wasCut = false;
  for (let count = 0; count < 6 && !wasCut; count += 1)
    wasCut = await deployWithPowerCut(appWith('layers'), 'mounts', hasLostItsLastRelease);
  expect(wasCut).toBe(true);
  expectCommitted(await deploy(at(0), appWith('layers')));
  expect(readdirSync(stored('layers')).sort()).toEqual(layersOfKept());
  expectCommitted(await change(at(0), 'rollback', 'shop'));
});

it('a running service gets the replacement of a deleted layer, and boots with it although its guard fails', async () => {
  const app = appWith('last');
  expectCommitted(await deploy(at(0), app));
  rmSync(stored('layers'), { recursive: true });
  await hashReleases();
  const seesLibrary = async (): Promise<boolean> => {
    const pid = await property(at(1), unitOf('shop'), 'MainPID');
    return (await at(1).run(['cat', `/proc/${pid}/cwd/node_modules/library/index.js`])).stdout === library;
  };
  await waitFor('the library in the running process', seesLibrary, { timeoutMs: 60_000, everyMs: 1_000 });

  const dropIns = join(at(1).root, 'etc/systemd/system/claudecluster-start@shop.service.d');
  mkdirSync(dropIns);
  writeFileSync(join(dropIns, 'fails.conf'), '[Service]\nExecStart=\nExecStart=/bin/false\n');
  await at(1).cutPower();
  await at(1).boot();
  await waitForAnswer(at(1), app);
  rmSync(dropIns, { recursive: true });
  await at(1).ok(['systemctl', 'reset-failed', 'claudecluster-start@shop.service']);
});
