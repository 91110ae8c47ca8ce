import { expect, it } from 'vitest';
import { notesOnBuildArguments } from './build-argument-notes.ts';

const dockerfile =
  'ARG MODE=production\nFROM node AS build\nARG MODE\nARG API_URL TOKEN\nFROM nginx AS web\nFROM web\nARG DEBUG\n';

const notesOf = (input: Partial<Parameters<typeof notesOnBuildArguments>[0]>): Promise<string[]> =>
  notesOnBuildArguments({ dockerfile, target: 'web', args: {}, env: {}, listSecrets: async () => [], ...input });

it('an ARG of any stage that only `env` has gets the advice `image.args`', async () => {
  expect(await notesOf({ env: { API_URL: 'a', MODE: 'test', OTHER: 'b' } })).toEqual([
    expect.stringMatching(/ARG MODE and API_URL, .*`image\.args`/),
  ]);
});

it('an ARG gets no note if `args` has it, its default is the same, or the build ends before its stage', async () => {
  const env = { API_URL: 'a', MODE: 'production', DEBUG: '1' };
  expect(await notesOf({ env, args: { API_URL: 'b' } })).toEqual([]);
});

it('the note about a secret never advises `args`, even if `env` has the name too', async () => {
  const notes = await notesOf({ env: { TOKEN: 'a' }, listSecrets: async () => ['TOKEN'] });
  expect(notes).toEqual([expect.stringContaining('ARG TOKEN, but the build does not get secrets')]);
  expect(notes.join()).not.toContain('args');
});
