/** Bundles the simulation of services. */
import { bundle } from '../bundle.ts';
import { quicker } from '../quicker.ts';
import type { Replacement } from '../replacement.ts';

/** Caches a function of a release's directory. Simulated releases never change. */
function ofRelease(name: string, parameter: string, type: string): Replacement {
  const head = (as: string): string => `function ${as}(${parameter}: string): ${type} {`;
  return {
    file: 'src/release/service-tree.ts',
    old: `export ${head(name)}`,
    new: `import { nodeAt as ${name}Key } from 'node:fs';
const ${name}Known = new WeakMap();
export ${head(name)}
  const key = ${name}Key(${parameter});
  const found = ${name}Known.get(key) ?? ${name}Uncached(${parameter});
  if (found && !${parameter}.endsWith(emptyRelease)) ${name}Known.set(key, found);
  return found;
}
${head(`${name}Uncached`)}`,
  };
}

/** Caches a pure function of one text. */
function ofText(file: string, name: string, parameter: string, type: string): Replacement {
  const head = (as: string): string => `function ${as}(${parameter}): ${type} {`;
  return {
    file,
    old: head(name),
    new: `function ${name}(text) {
  let found = ${name}Known.get(text);
  if (found !== undefined) return found;
  if (${name}Known.size > 200) ${name}Known.clear();
  ${name}Known.set(text, (found = ${name}Uncached(text)));
  return found;
}
const ${name}Known = new Map();
${head(`${name}Uncached`)}`,
  };
}

/** Evaluates an expression of src/services/secrets/ once for each key. X25519 would cost more than the rest of a seed. */
function once(file: string, old: string, key: string): Replacement {
  return { file: `src/services/secrets/${file}`, old, new: `((globalThis.simKeys ??= {})[${key}] ??= ${old})` };
}

/** A test compares the traces with and without these. */
export const shortcuts: Replacement[] = [
  ...quicker,
  once('host-key.ts', "createKeyPair().privateKey.export({ format: 'pem', type: 'pkcs8' })", 'keyFile'),
  once('host-key.ts', "keyPairOf(createPrivateKey(readTextOrNull(keyFile) ?? ''))", 'readTextOrNull(keyFile)'),
  once('seal.ts', 'deriveKey(ephemeral, publicKey, context)', "'seal' + context"),
  once('seal.ts', 'deriveKey(host, ephemeral, context)', "'open' + context"),
  {
    file: 'src/services/secrets/seal.ts',
    old: 'ephemeral = createKeyPair()',
    new: 'ephemeral = (wrapKey.pair ??= createKeyPair())',
  },
  ofText('src/release/committed.ts', 'parseCommitted', 'text: string | null', 'Committed[]'),
  ofText('src/base/build-hash.ts', 'isBuildHash', 'value: unknown', 'value is string'),
  // Summaries whose fields are all identical need not be serialised. This names no field, so a new one cannot be missed.
  {
    file: 'src/agent/services/health/monitor.ts',
    old: 'announcedOf(before) !== announcedOf(summary)',
    new: `(before === null ||
      Object.keys(before).length !== Object.keys(summary).length ||
      Object.keys(summary).some((field) => before[field] !== summary[field])) &&
      announcedOf(before) !== announcedOf(summary)`,
  },
  ofRelease('isCompleteServiceTree', 'dir', 'boolean'),
  ofRelease('readSpec', 'releaseDir', 'ServiceSpec | null'),
  ofRelease('readServiceVersion', 'dir', 'VersionInfo'),
  {
    file: 'src/deploy/model/definition.ts',
    old: "import { parseAs } from '../../base/parse-as.ts';",
    new: 'const parseAs = (text) => ({ value: globalThis.simValue(text) });',
  },
  {
    file: 'src/deploy/model/definition.ts',
    old: 'JSON.stringify(definition)',
    new: 'globalThis.simText(definition)',
  },
];

export function bundleServices(
  outfile: string,
  replacements: Replacement[] = [],
  { exact = false, entry = 'sim/services/run.ts' } = {},
): Promise<void> {
  return bundle(outfile, replacements, { exact, shortcuts, entry });
}
