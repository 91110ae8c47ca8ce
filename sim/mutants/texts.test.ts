import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { replaceOnce } from '../replacement.ts';
import { shortcuts } from '../services/bundle.ts';
import { allMutants } from './make.ts';
import { readRemembered } from './remembered.ts';

const read = (file: string): string => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');

describe('the source text that the simulation replaces', () => {
  it('has the text of every shortcut', () => {
    expect(shortcuts.filter(({ file, old }) => !read(file).includes(old))).toEqual([]);
  });

  it('has the text of every mutant exactly once', () => {
    const stale = allMutants.flatMap(({ name, changes }) => {
      const texts = new Map<string, string>();
      try {
        for (const one of changes) texts.set(one.file, replaceOnce(texts.get(one.file) ?? read(one.file), one));
        return [];
      } catch (thrown) {
        return [`${name}: ${thrown}`];
      }
    });
    expect(stale).toEqual([]);
  });

  it('has a remembered seed for every mutant, so that none needs a search', () => {
    expect(Object.keys(readRemembered())).toEqual(allMutants.map(({ name }) => name));
  });
});
