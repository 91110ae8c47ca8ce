/** Finds the simulation's imports in a released version by their exported names, wherever that version keeps them. */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import type { Release } from './releases.ts';

const namedImports = /^import \{([^}]*)\} from '(\.[^']+)';/gm;
const exportedValues = /^export (?:async )?(?:function\*?|const|class) (\w+)/gm;

/**
 * Returns a function that rewrites the imports in the text of a file of sim/. That function throws an Error with every import
 * that the release lacks or exports more than once.
 * @param releaseDir has the release's src/
 * @param root the working tree
 */
export function createRedirect(
  release: Release,
  releaseDir: string,
  root: string,
): (file: string, text: string) => string {
  const exporters = indexExports(releaseDir);

  function locate(name: string, path: string): { name: string; files: string[] } {
    if (!path.startsWith('src/')) return { name, files: [join(root, path)] };
    const [former = name, preferred = path] = release.formerNames[name]?.split('#').reverse() ?? [];
    const found = exporters.get(former) ?? [];
    return {
      name: former,
      files: (found.includes(preferred) ? [preferred] : found).map((file) => join(releaseDir, file)),
    };
  }

  return (importer, text) => {
    const problems: string[] = [];
    const rewritten = text.replace(namedImports, (_, list: string, specifier: string) => {
      const path = relative(root, join(dirname(importer), specifier));
      const values = list
        .split(',')
        .map((entry) => entry.trim())
        .filter((entry) => entry !== '' && !entry.startsWith('type '));
      const imports = values.map((entry) => {
        const [imported = '', local = imported] = entry.split(' as ');
        const { name, files } = locate(imported, path);
        if (files.length !== 1) problems.push(`${name} ${files.length} times`);
        return `import { ${name} as ${local} } from ${JSON.stringify(files[0])};`;
      });
      return imports.join(' ');
    });
    if (problems.length === 0) return rewritten;
    throw new Error(`${release.name} exports ${problems.join(', ')}: add a former name in sim/mixed/releases.ts`);
  };
}

const exportsOf = (file: string): string[] =>
  [...readFileSync(file, 'utf8').matchAll(exportedValues)].map(([, name = '']) => name);

/** The files that export each name, as paths from `dir`. */
function indexExports(dir: string): Map<string, string[]> {
  const exporters = new Map<string, string[]>();
  for (const entry of readdirSync(join(dir, 'src'), { recursive: true, encoding: 'utf8' })) {
    if (!/(?<!\.test|\.d)\.[jt]s$/.test(entry)) continue;
    const file = join('src', entry);
    for (const name of new Set(exportsOf(join(dir, file)))) exporters.set(name, [...(exporters.get(name) ?? []), file]);
  }
  return exporters;
}
