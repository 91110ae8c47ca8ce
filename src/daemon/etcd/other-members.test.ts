import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { Logger } from '../../ports/logger.ts';
import type { RaftMember } from '../../ports/raft.ts';
import { followOtherMembers, isOnlyMember, otherMembers } from './other-members.ts';

const data = tempDir('others');
afterAll(() => removeDir(data));
const store = { ...memoryStore().store, watch: async () => ({ close: async () => undefined }) };
const logger = { debug: () => undefined } as unknown as Logger;

it('a voter tracks the addresses of the other etcd members and falls back to the configured ones', async () => {
  const configured = ['10.0.0.9:2379'];
  expect(otherMembers(data, configured)).toEqual(configured);
  const stop = new AbortController();
  const member = (name: string, ...addresses: string[]) => ({ name, addresses }) as RaftMember;
  const pollResults = [
    [member('n1', '10.0.0.1:2379'), member('n2', '10.0.0.2:2379'), member('')],
    [member('n1', '10.0.0.1:2379'), member('n2', '10.0.0.7:2379'), member('n3', '10.0.0.3:2379')],
  ];
  const members = async (): Promise<RaftMember[]> => {
    const seen = pollResults.shift() ?? [];
    if (pollResults.length === 0) stop.abort();
    return seen;
  };
  await followOtherMembers(
    { admin: { members }, store, nodeId: 'n1', data, clock: jumpingClock(), logger },
    stop.signal,
  );
  expect(otherMembers(data, configured)).toEqual(['10.0.0.7:2379', '10.0.0.3:2379', ...configured]);
  expect(isOnlyMember(data)).toBe(false);
  writeFileSync(join(data, 'etcd-others.json'), '{');
  expect(otherMembers(data, configured)).toEqual(configured);
  expect(isOnlyMember(data)).toBe(false);
  writeFileSync(join(data, 'etcd-others.json'), '{"clients":[]}');
  expect(isOnlyMember(data)).toBe(true);
});
