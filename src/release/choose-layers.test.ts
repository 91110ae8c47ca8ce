import { expect, it } from 'vitest';
import { imageWith, pack } from '../../test/support/pack-image.ts';
import { chooseLayerPaths, layerEntriesMin } from './choose-layers.ts';
import { assignTimes } from './receive.ts';

const dirs = ['usr/lib', 'usr/local/lib', 'usr/src/app/node_modules'];
const files = dirs.flatMap((dir) =>
  Array.from({ length: layerEntriesMin }, (_, index) => ({ path: `${dir}/${index}` })),
);

it("an image's /usr is one layer until an upload changes it, and then its unchanging parts are layers", async () => {
  const uploads = [{ page: '1' }, { page: '2' }, { 'usr/src/app/page': '3' }, { 'usr/src/app/page': '4' }];
  const packed = await Promise.all(uploads.map((layer) => pack(imageWith([files, layer]))));
  const chosen = packed.map(({ source: { list }, spec }, at) => {
    const keepTimes = assignTimes(list, 1_000 + at);
    const earlier = packed[at - 1];
    if (earlier !== undefined) keepTimes(earlier.source.list);
    return chooseLayerPaths(list, spec);
  });
  const parts = dirs.map((dir) => `_image/${dir}`);
  expect(chosen).toEqual([['_image/usr'], ['_image/usr'], parts, parts]);
});
