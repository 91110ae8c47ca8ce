/** Command-line helpers for the scripts. */
import { realpathSync } from 'node:fs';
import { pathToFileURL } from 'node:url';

/**
 * Returns true if the module with this URL is the entry point.
 * @param {string} url
 */
export function isMain(url) {
  return process.argv[1] !== undefined && url === pathToFileURL(realpathSync(process.argv[1])).href;
}

/**
 * Options of the form `--name VALUE`, each name one of `names`; null when there is anything else.
 * @template {string} Name
 * @param {string[]} argv
 * @param {Name[]} names
 */
export function readOptions(argv, names) {
  /** @type {{ [name in Name]?: string }} */
  const options = {};
  for (let index = 0; index < argv.length; index += 2) {
    const name = names.find((one) => argv[index] === `--${one}`);
    const value = argv[index + 1];
    if (name === undefined || value === undefined) return null;
    options[name] = value;
  }
  return options;
}

/** @param {unknown} thrown */
export const messageOf = (thrown) => (thrown instanceof Error ? thrown.message : String(thrown));
