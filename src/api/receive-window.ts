/**
 * Lets a distant client upload at the speed of its link. HTTP/2 starts with a window of 64 KiB for each round trip, and
 * grpc-js has no option for a server's. A fixed larger window would break slow links, because a keepalive waits behind
 * the bytes in flight. So the window grows only to what the link has carried in less than a second.
 */
import type { Http2Server, Http2Session } from 'node:http2';
import type { Server } from '@grpc/grpc-js';

const sampleMs = 500;
const firstBytes = 65_535;
const maxBytes = 1024 * 1024;
const uploadPath = /\/(Tunnel|Transfer|TransferService|RunBuild)$/;

/** It never shrinks, because that stalls a stream with some versions of nghttp2. */
export const nextWindowBytes = (windowBytes: number, receivedBytes: number, elapsedMs: number): number =>
  Math.max(windowBytes, Math.min(maxBytes, Math.floor((receivedBytes * 750) / Math.max(elapsedMs, sampleMs))));

/** Call it after the server's connection injector is created. */
export function growReceiveWindows(server: Server): void {
  const { http2Servers } = server as unknown as { http2Servers: Map<Http2Server, unknown> };
  for (const http2 of http2Servers.keys()) {
    http2.on('session', (session) => {
      let isGrowing = false;
      session.on('stream', (_stream, headers) => {
        if (isGrowing || !uploadPath.test(headers[':path'] ?? '')) return;
        isGrowing = true;
        grow(session);
      });
    });
  }
}

function grow(session: Http2Session): void {
  const sample = () => ({ bytes: session.socket.bytesRead, atMs: performance.now() });
  let windowBytes = firstBytes;
  let last = sample();
  const timer = setInterval(() => {
    if (session.closed || session.destroyed || windowBytes === maxBytes) return clearInterval(timer);
    // Unacknowledged settings are limited, and too many would end the session.
    if (session.pendingSettingsAck) return;
    const now = sample();
    const next = nextWindowBytes(windowBytes, now.bytes - last.bytes, now.atMs - last.atMs);
    last = now;
    if (next === windowBytes) return;
    windowBytes = next;
    session.settings({ initialWindowSize: windowBytes });
    session.setLocalWindowSize(windowBytes);
  }, sampleMs).unref();
}
