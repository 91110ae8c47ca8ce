import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { nodePaths } from '../base/paths.ts';
import { rollbackRecord, startLine } from '../guard/trial/evidence.ts';
import { createRootLog } from './program-ports.ts';

let dir = '';
beforeEach(() => {
  dir = tempDir('root-log');
});
afterEach(() => removeDir(dir));

/** Returns the journal output of a host with this configuration. */
function written(config: string | null, emit: (log: ReturnType<typeof createRootLog>) => void): string {
  if (config !== null) writeFileSync(join(dir, 'config.yaml'), config);
  const file = join(dir, 'journal');
  const fd = openSync(file, 'w');
  emit(createRootLog(join(dir, 'config.yaml'), () => 'now', fd));
  closeSync(fd);
  return readFileSync(file, 'utf8');
}

it.each([
  ['heartbeatMs: 1000\nnodeId: host1\nrole: voter\n', 'host1'],
  ['nodeId: "123"\n', '123'],
  ['{ "nodeId": "host1" }\n', undefined],
  [null, undefined],
])('a root log line has the node id if %j contains one', (config, nodeId) => {
  const line = written(config, (log) => log('went back', { updateId: 'u-1', epoch: 7 }));
  expect(JSON.parse(line)).toEqual({
    time: 'now',
    ...(nodeId && { nodeId }),
    updateId: 'u-1',
    epoch: 7,
    msg: 'went back',
  });
});

it('the root log survives an unwritable journal and an invalid configuration (P3)', () => {
  const full = openSync('/dev/full', 'w');
  expect(() => createRootLog(dir, () => 'now', full)('went back')).not.toThrow();
  closeSync(full);
  expect(() => createRootLog(dir, () => 'now', full)('went back')).not.toThrow();
});

it("rollback evidence has the failed release's output since its start, without the guard's lines", () => {
  const [good, bad] = ['a'.repeat(64), 'b'.repeat(64)];
  const starts = (release: string): string => written(null, (log) => log(startLine(release, 'now'), { epoch: 7 }));
  const noted = written(null, (log) => log('started 2 times of 3', { epoch: 7 }));
  mkdirSync(nodePaths(dir).log);
  writeFileSync(
    nodePaths(dir).daemonLog,
    `${starts(good)}fine\n${starts(bad)}boom\n${noted}${starts(bad)}boom again\n`,
  );
  const trial = { id: 't1', updateId: 'u-1', release: bad, knownGood: good, epoch: 7 };
  const { logTail } = rollbackRecord(dir, { trial, cause: 'boots', why: '', to: good, atIso: 'now' });
  expect(logTail).toEqual(['boom', 'boom again']);
});
