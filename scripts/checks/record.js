// The record of the release proof, which is part of the repository. Import only Node.js builtins here: this runs before
// node_modules exists.
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '../script-support.js';

/**
 * @typedef {object} Run
 * @property {string} commit
 * @property {number} seconds
 * @property {number} tests Those that passed.
 * @property {number} [seed] The first one.
 */

/**
 * @typedef {object} Entry
 * @property {Run & { isFlaky?: true }} [passed] The last pass. It is flaky if the part has failed on that commit too.
 * @property {Run & { problem: string }} [failed] The last run, unless it passed.
 */

export const recordFile = 'test/proof.json';

/**
 * Returns the entries by the names of their parts. Throws an Error if the file is damaged.
 * @type {(repo: string) => Record<string, Entry>}
 */
export function readRecord(repo) {
  const file = join(repo, recordFile);
  try {
    return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
  } catch (cause) {
    throw new Error(`${recordFile} is damaged (${messageOf(cause)}): finish its merge, or restore it`, { cause });
  }
}

/**
 * Returns the entry after one more run. `problem` is empty if that run passed.
 * @type {(entry: Entry, run: Run, problem: string) => Entry}
 */
export function withRun({ passed, failed }, run, problem) {
  if (problem) return { ...(passed && { passed }), failed: { ...run, problem } };
  const isFlaky = failed?.commit === run.commit || (passed?.commit === run.commit && passed.isFlaky);
  return { passed: isFlaky ? { ...run, isFlaky } : run };
}

/**
 * Replaces the file in one step. Each part has one line, so that a diff shows which parts have run.
 * @type {(repo: string, record: Record<string, Entry>) => void}
 */
export function writeRecord(repo, record) {
  const file = join(repo, recordFile);
  const lines = Object.keys(record)
    .sort()
    .map((name) => `  ${JSON.stringify(name)}: ${JSON.stringify(record[name])}`);
  writeFileSync(`${file}.${process.pid}`, `{\n${lines.join(',\n')}\n}\n`);
  renameSync(`${file}.${process.pid}`, file);
}
