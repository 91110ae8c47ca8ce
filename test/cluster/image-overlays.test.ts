/** The overlays of an image in `dev up`, where they are copies. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { handleOtherWrites, keepForgottenData, type OverlayStage } from '../support/overlay-data.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
}, 400_000);
afterAll(() => cluster?.stop());

const stage: OverlayStage = {
  async cli(args, code, input = '') {
    const result = await cluster.cli(args, { stdin: input });
    expect(result.code, `${args.join(' ')}\n${result.stdout}${result.stderr}`).toBe(code);
    return result;
  },
  createProject() {
    const dir = tempDir('notes');
    return { dir, path: dir };
  },
};

it('an image without a `data` line loses nothing', { timeout: 900_000 }, () => keepForgottenData(stage));

it('late writes, false alarms and the files of a job each have a way out', { timeout: 900_000 }, () =>
  handleOtherWrites(stage),
);
