import { expect, it } from 'vitest';
import { shareWatches } from './watch.ts';

function setup() {
  const streams: { prefix: string; change(): void; isOpen: boolean }[] = [];
  const state = { refuses: false };
  const shared = shareWatches(async (prefix, change) => {
    if (state.refuses) throw new Error('no answer');
    const stream = { prefix, change, isOpen: true };
    streams.push(stream);
    return {
      close: async () => {
        stream.isOpen = false;
      },
    };
  });
  const open = () => streams.filter(({ isOpen }) => isOpen).map(({ prefix }) => prefix);
  return { ...shared, streams, state, open };
}

it('watchers of a prefix share one stream, which closes with the last of them', async () => {
  const { watch, streams, open, closeAll } = setup();
  const heard: string[] = [];
  const [one, two] = await Promise.all(['one', 'two'].map((name) => watch('/a/', () => heard.push(name))));
  await watch('/b/', () => heard.push('other'));
  expect(open()).toEqual(['/a/', '/b/']);
  streams[0]?.change();
  await one?.close();
  await one?.close();
  expect(open()).toEqual(['/a/', '/b/']);
  streams[0]?.change();
  expect(heard).toEqual(['one', 'two', 'two']);
  await two?.close();
  expect(open()).toEqual(['/b/']);
  await watch('/a/', () => undefined);
  expect(open()).toEqual(['/b/', '/a/']);
  await closeAll();
  expect(open()).toEqual([]);
});

it('a stream that fails to open fails all its watchers, and the next watcher opens a new one', async () => {
  const { watch, state, open } = setup();
  state.refuses = true;
  const results = await Promise.allSettled([watch('/a/', () => undefined), watch('/a/', () => undefined)]);
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
  state.refuses = false;
  await watch('/a/', () => undefined);
  expect(open()).toEqual(['/a/']);
});
