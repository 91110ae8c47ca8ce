/** Keeps the list of files in the updater's header short, correct and complete. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';

const read = (file: string): string => readFileSync(join(import.meta.dirname, file), 'utf8');
const matches = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, one = '']) => one);
const pathsIn = (text: string): string[] => matches(text, /([\w/-]+\.ts|[\w-]+\/(?=[,)]))/g);

const [header = ''] = read('updater.ts').split('*/');
const [ownPart = '', otherPart = ''] = header.split('Other subsystems');
const numbered = matches(ownPart, /^ \* +\d+\. (\S+)/gm);
const own = pathsIn(ownPart);
const others = pathsIn(otherPart);

/** Returns the files of this folder and its subfolders whose code `file` imports. Imports of types run no code. */
function importsOf(file: string): string[] {
  return matches(read(file), /^(?:import|export) \{[^}]*\} from '(\.[^']+)'/gm)
    .map((specifier) => join(dirname(file), specifier))
    .filter((path) => !path.startsWith('..'));
}

describe("the list of files in the updater's header", () => {
  it('has at most 15 files that one update runs through, starting with the updater', () => {
    expect(numbered[0]).toBe('updater.ts');
    expect(numbered.length).toBeLessThanOrEqual(15);
  });

  it('names only files that exist', () => {
    expect([...own, ...others].filter((path) => !existsSync(join(import.meta.dirname, path)))).toEqual([]);
  });

  it('names exactly the files that an update reaches through imports', () => {
    // The updater receives the journal, Raft and the leadership as dependencies. The quorum check runs on another node.
    const reached = new Set([
      'updater.ts',
      'journal/journal.ts',
      'raft.ts',
      'leadership/leadership.ts',
      'quorum-check.ts',
    ]);
    for (const file of reached) {
      for (const path of importsOf(file)) if (!others.some((other) => path.startsWith(other))) reached.add(path);
    }
    expect(own.toSorted()).toEqual([...reached].toSorted());
  });
});
