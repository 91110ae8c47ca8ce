/**
 * Bundles the simulation with the real code: `node:fs` of src/ becomes the simulated disk, and what it reads of its
 * process becomes the simulated process. A mutant is a replacement of exact text in one file of src/.
 */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type Plugin } from 'esbuild';
import { nodeTarget } from '../scripts/lib/chunks.js';
import { quicker } from './quicker.ts';
import { type Replacement, replaceOnce } from './replacement.ts';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');

const versionOf = ({ name, protocol, verbs }: Source): typeof globalThis.simVersion => ({ name, protocol, verbs });

/** The version of src/ that a bundle contains. */
export interface Source {
  name: string;
  protocol: { min: number; max: number };
  /** Absolute path of the directory that has `src/` in it. */
  root: string;
  /** Node commands of `claudecluster node`, each with the flags that it takes. */
  verbs: Record<string, string[]>;
  /** Rewrites the imports of a file of sim/, so that they lead to this version. Absent for the working tree. */
  redirect?: (file: string, text: string) => string;
}

/** Selects a bundle of a mixed world (sim/mixed/bundle.ts): the world with the paths of its sides, or one side. */
export type Mixed = { sides: string[] } | { sideOf: Source };

const { claudecluster } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
  claudecluster: Pick<Source, 'protocol'>;
};
const here: Source = { name: 'HEAD', ...claudecluster, root, verbs: {} };

/**
 * Writes the bundle to `outfile`. `exact` omits the `shortcuts`; `entry` defaults to sim/run.ts. Throws unless each
 * replacement's text occurs exactly once.
 */
export async function bundle(
  outfile: string,
  replacements: Replacement[] = [],
  options: { exact?: boolean; mixed?: Mixed; entry?: string; shortcuts?: Replacement[] } = {},
): Promise<void> {
  const { exact = false, mixed, entry = 'sim/run.ts', shortcuts = quicker } = options;
  const source = mixed !== undefined && 'sideOf' in mixed ? mixed.sideOf : here;
  const isSide = source !== here;
  const quick = exact ? [] : shortcuts.filter(({ passesValues }) => mixed === undefined || passesValues !== true);
  const used = new Set<Replacement>();
  await build({
    entryPoints: [join(root, isSide ? 'sim/world/side.ts' : entry)],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target: nodeTarget,
    logLevel: 'error',
    // Mutants are many and are not debugged, so they get no source map.
    sourcemap: replacements.length === 0 && 'inline',
    define: {
      AbortController: 'globalThis.simAbortController',
      AbortSignal: 'globalThis.simAbortSignal',
      'globalThis.simExact': String(exact || mixed !== undefined),
      'globalThis.simMixed': String(mixed !== undefined),
      'globalThis.simSides': JSON.stringify(mixed !== undefined && 'sides' in mixed ? mixed.sides : []),
      'globalThis.simVersion': JSON.stringify(versionOf(source)),
      'process.pid': 'globalThis.simPid',
      // No simulated host is a container, and reading the real environment is slow.
      'process.env.CLAUDECLUSTER_BOOT_ID': 'undefined',
      'process.hrtime.bigint': 'globalThis.simHrtime',
      'process.kill': 'globalThis.simKill',
      'Atomics.wait': 'globalThis.simWait',
    },
    plugins: [...(isSide ? [sharedWorld, sourceOf(source)] : []), simulatedDisk(source, { quick, replacements, used })],
  });
  const unused = replacements.find((one) => !used.has(one));
  if (unused !== undefined) throw new Error(`${unused.file} is not part of the simulation`);
}

/** Modules that all sides share with the world. sim/world/shared.ts provides them, so a side's bundle omits them. */
const shared = ['builds', 'disk', 'fs-shim', 'network', 'scheduler', 'texts'];
const sharedWorld: Plugin = {
  name: 'shared-world',
  setup(setup) {
    const isShared = new RegExp(`/(${shared.join('|')})\\.ts$`);
    setup.onResolve({ filter: isShared }, ({ path, importer }) =>
      relative(root, importer).startsWith('sim/') ? { path: basename(path, '.ts'), namespace: 'shared' } : undefined,
    );
    setup.onResolve({ filter: /^node:fs$/ }, ({ importer }) =>
      isOfSrc(importer) ? { path: 'fs-shim', namespace: 'shared' } : undefined,
    );
    setup.onLoad({ filter: /./, namespace: 'shared' }, ({ path }) => ({
      contents: `module.exports = globalThis.simShared[${JSON.stringify(path)}];`,
    }));
  },
};

/** Leads the simulation's imports from src/ to a released version. */
function sourceOf({ redirect }: Source): Plugin {
  return {
    name: 'other-source',
    setup(setup) {
      if (redirect === undefined) return;
      setup.onLoad({ filter: /\.ts$/, namespace: 'file' }, async ({ path }) =>
        relative(root, path).startsWith('sim/')
          ? { contents: redirect(path, await readFile(path, 'utf8')), loader: 'ts' }
          : undefined,
      );
    },
  };
}

const isOfSrc = (file: string): boolean => !relative(root, file).startsWith('sim/') && file.includes('/src/');

interface Changes {
  quick: Replacement[];
  replacements: Replacement[];
  used: Set<Replacement>;
}

function simulatedDisk(source: Source, { quick, replacements, used }: Changes): Plugin {
  return {
    name: 'simulated-disk',
    setup(setup) {
      setup.onResolve({ filter: /^node:fs$/ }, ({ importer }) =>
        isOfSrc(importer) ? { path: join(root, 'sim/world/fs-shim.ts') } : undefined,
      );
      setup.onResolve({ filter: /^node:path$/ }, ({ importer }) =>
        isOfSrc(importer) ? { path: join(root, 'sim/world/path-shim.ts') } : undefined,
      );
      // Skip zod's sixty locales, which are a quarter of the bundler's input.
      setup.onLoad({ filter: /\/zod\/v4\/locales\/index\.js$/ }, () => ({ contents: 'export {}' }));
      setup.onLoad({ filter: /\/src\/.*\.[jt]s$/ }, async ({ path }) => {
        const isOf = (one: Replacement): boolean => join(source.root, one.file) === path;
        const mine = replacements.filter(isOf);
        // A released version may have the text in another file.
        const quickOnes = source.root !== root && path.startsWith(source.root) ? quick : quick.filter(isOf);
        if (mine.length + quickOnes.length === 0) return undefined;
        let contents = await readFile(path, 'utf8');
        for (const one of quickOnes) {
          if (source === here && !contents.includes(one.old)) throw new Error(`${one.file}: not there: ${one.old}`);
          contents = contents.replaceAll(one.old, () => one.new);
        }
        for (const one of mine) {
          contents = replaceOnce(contents, one);
          used.add(one);
        }
        return { contents, loader: path.endsWith('.ts') ? ('ts' as const) : ('js' as const) };
      });
    },
  };
}
