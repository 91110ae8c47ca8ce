// Finds files of unit tests. Import only Node.js builtins here: this runs before node_modules exists.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './run-part.js';

/**
 * Returns the files whose text matches, relative to the clone. Those directly in sim/ run whole simulations, and are no
 * unit tests.
 * @param {RegExp} [pattern] Default: all files.
 */
export function unitTestFiles(pattern) {
  return ['src', 'scripts', 'bench', 'sim', 'test/scenarios', 'test/support']
    .flatMap((dir) =>
      readdirSync(join(root, dir), { recursive: true, encoding: 'utf8' }).map((name) => join(dir, name)),
    )
    .filter((file) => file.endsWith('.test.ts') && !/^sim\/[^/]+$/.test(file))
    .filter((file) => pattern?.test(readFileSync(join(root, file), 'utf8')) ?? true);
}
