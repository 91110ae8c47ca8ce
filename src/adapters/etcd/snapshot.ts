/** Implements the `SnapshotSource` port on etcd, which streams the member's database followed by its SHA-256. */
import type { SnapshotSource } from '../../ports/store.ts';
import { callDeadline, connectEndpoint, type Endpoint, type EtcdTls } from './connect.ts';
import { storeError } from './failover.ts';

/** Deadline of the status request before the snapshot, in ms. */
const statusMs = 3_000;

export interface EtcdSnapshots extends SnapshotSource {
  close(): void;
}

/** @param address host:port of the member; the first `open` connects to it */
export function createEtcdSnapshots(address: string, tls: EtcdTls | undefined): EtcdSnapshots {
  const endpoint = connectEndpoint(address, tls);
  return {
    async open(timeoutMs) {
      try {
        const status = await endpoint.client.maintenance.status(callDeadline(Math.min(statusMs, timeoutMs)));
        return {
          revision: Number(status.header.revision),
          engine: `etcd ${status.version}`,
          bytes: Number(status.dbSize),
          chunks: chunksOf(endpoint, timeoutMs),
        };
      } catch (error) {
        throw storeError(error, [endpoint]);
      }
    },
    close: () => endpoint.client.close(),
  };
}

/** The call starts when the first chunk is requested, because an earlier error would have no listener. */
async function* chunksOf(endpoint: Endpoint, timeoutMs: number): AsyncGenerator<Uint8Array> {
  try {
    const call: unknown = await endpoint.client.maintenance.snapshot(callDeadline(timeoutMs));
    // The types of etcd3 omit part of the gRPC stream.
    const stream = call as AsyncIterable<{ blob: Buffer }> & { cancel(): void };
    try {
      for await (const message of stream) yield message.blob;
    } finally {
      stream.cancel(); // a reader that stops early must not leave the member sending
    }
  } catch (error) {
    throw storeError(error, [endpoint]);
  }
}
