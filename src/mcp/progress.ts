/** Progress notifications of one call. They also keep a client from giving up on a long wait, so silence is filled. */
import type { ServerContext } from '@modelcontextprotocol/server';
import type { Clock } from '../ports/clock.ts';

/** By default, clients time out after 60 s without a message. */
const quietMs = 5000;

export interface Progress {
  /** Sends one line if the client requested progress. Never rejects. */
  send(message: string): Promise<void>;
  /** Sets the keep-alive message, which is sent after five seconds without progress. */
  whenQuiet(message: () => string): void;
  end(): void;
}

export function createProgress(clock: Clock, request: ServerContext): Progress {
  const token = request.mcpReq._meta?.progressToken;
  const ended = new AbortController();
  let count = 0;
  let saidMs = clock.nowMs();
  const send = async (message: string): Promise<void> => {
    if (token === undefined || ended.signal.aborted || request.mcpReq.signal.aborted) return;
    saidMs = clock.nowMs();
    // The protocol requires an increasing number. The total is unknown.
    count += 1;
    const params = { progressToken: token, progress: count, message };
    await request.mcpReq.notify({ method: 'notifications/progress', params }).catch(() => undefined);
  };
  return {
    send,
    whenQuiet(message) {
      const beat = async (): Promise<void> => {
        while (!ended.signal.aborted && token !== undefined) {
          await clock.sleep(1000, ended.signal);
          if (clock.nowMs() - saidMs >= quietMs) await send(message());
        }
      };
      void beat();
    },
    end: () => ended.abort(),
  };
}
