/** A service's directories with images and their overlays. The test plays the processes, and sets the times of their files. */
import { mkdirSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { createDisk, switchLink } from '../../src/base/files.ts';
import { recordHealthy } from '../../src/guard/service/data/overlay-data.ts';
import type { ServiceGuardDeps } from '../../src/guard/service/ports.ts';
import { imageOverlayFile, imageSettingsFile } from '../../src/ports/images.ts';
import type { ServiceSpec } from '../../src/ports/services.ts';
import { createServiceBase } from '../../src/services/base-directory.ts';
import { beginOverlays } from '../../src/services/overlays/begin.ts';
import { filesOf, type OverlayKey, readOverlay } from '../../src/services/overlays/store.ts';
import { surveyOverlay } from '../../src/services/overlays/survey.ts';
import { addServiceRelease, imageSettings } from '../../src/services/testing/service-tree.ts';

export type Files = Record<string, string>;

export const sqlite = 'SQLite format 3\0'.padEnd(1024, '\0');

export function readTree(dir: string): Files {
  const files = readdirSync(dir, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [`/${relative(dir, path)}`, readFileSync(path, 'latin1')]));
}

let count = 0;

export function createOverlayHost(root: string) {
  const top = join(root, String(++count));
  const [base, views] = [join(top, 'services/shop'), join(top, 'views')];
  mkdirSync(dirname(base), { recursive: true });
  createServiceBase(base);
  // The real time of a file's creation stays before every time of the test.
  let nowMs = Date.now() + 86_400_000;
  const tick = (ms = 1_000): number => {
    nowMs += ms;
    return nowMs;
  };
  const clock = { wallIso: () => new Date(tick()).toISOString(), randomId: () => `id${++count}` };
  const files = { base, runDir: top, bootId: 'boot', state: join(top, 'state') };
  const deps = { ...files, disk: createDisk(), clock, overlayViews: views } as unknown as ServiceGuardDeps;

  const add = (image: Files = {}, fields: Partial<ServiceSpec> = {}): string => {
    const listed = [...(fields.data ?? []), ...(fields.writable ?? [])];
    const places = Object.fromEntries(listed.map((path) => [path, `_image/app/${path}`]));
    const all = Object.entries({ '/app/server.js': 'serve()', '/etc/php.ini': 'shipped', ...image });
    return addServiceRelease(
      base,
      { v: 2, version: `1.0.${++count}`, image: {}, ...fields },
      {
        ...Object.fromEntries(all.map(([path, text]) => [`_image${path}`, text])),
        [imageSettingsFile]: JSON.stringify(imageSettings({ places })),
        [imageOverlayFile]: '{}',
      },
    );
  };

  const processOf = (release: string, changes: Partial<OverlayKey> = {}) => {
    const key = { release, secrets: '', owner: 'web', ...changes };
    const read = () => readOverlay(base, key);
    const self = {
      read,
      start({
        isBeside = false,
        variables = {},
        health = { kind: 'exec', argv: ['check'] } as ServiceSpec['health'],
      } = {}) {
        const inUse = new Set(isBeside ? [read().id] : []);
        beginOverlays(base, key, { spec: { health, readyMs: 60_000, env: {} }, variables, wallMs: tick(), inUse });
        return self;
      },
      write(written: Files) {
        const at = new Date(tick());
        for (const [path, text] of Object.entries(written)) {
          const file = join(filesOf(read()), path);
          mkdirSync(dirname(file), { recursive: true });
          writeFileSync(file, text, 'latin1');
          utimesSync(file, at, at);
        }
        return self;
      },
      healthy() {
        recordHealthy(deps, { ...key, onlyWeb: false, wallMs: tick() });
        return self;
      },
      use(unit = key.owner) {
        mkdirSync(join(views, unit, read().id), { recursive: true });
        return self;
      },
      files: (): Files => readTree(filesOf(read())),
      data: (): string[] => surveyOverlay(base, read()).data.map(({ path }) => path),
    };
    return self;
  };
  const install = (release: string): void => switchLink(join(base, 'dist'), `releases/${release}`);
  return { base, deps, add, processOf, install, tick };
}
