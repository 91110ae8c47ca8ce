import { status } from '@grpc/grpc-js';
import { describe, expect, it, vi } from 'vitest';
import { ClusterError } from '../errors.ts';
import { olderNodesError } from './errors.ts';
import { rememberRefusal } from './older-nodes.ts';

const failingOnce = (error: ClusterError) => vi.fn(async () => ['shop']).mockRejectedValueOnce(error);

describe('the list of services', () => {
  it('is requested from an older cluster only every 30 seconds', async () => {
    const unknownCall = new ClusterError('internal', 'unknown call', {}, { code: status.UNIMPLEMENTED, details: '' });
    const refusal = olderNodesError(['n1'], unknownCall);
    let nowMs = 0;
    const list = rememberRefusal(failingOnce(refusal), () => nowMs);
    await expect(list()).rejects.toBe(refusal);
    nowMs = 29_999;
    await expect(list()).rejects.toBe(refusal);
    nowMs = 30_000;
    expect(await list()).toEqual(['shop']);
  });

  it('is requested again at once after any other error', async () => {
    const error = new ClusterError('unavailable', 'no node responds');
    const list = rememberRefusal(failingOnce(error), () => 0);
    await expect(list()).rejects.toBe(error);
    expect(await list()).toEqual(['shop']);
  });
});
