/** Cleans up when a signal ends the process, without keeping the signal from ending it. */
import { rmSync } from 'node:fs';
import { quietly } from './files.ts';

const signals = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;

/** Runs the synchronous `cleanUp` at the first such signal. Returns a function that cancels this. */
export function onTermination(cleanUp: () => void): () => void {
  const onSignal = (signal: NodeJS.Signals): void => {
    quietly(cleanUp);
    cancel();
    // Without another listener, raise the signal again for its default action.
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  const cancel = (): void => {
    for (const signal of signals) process.off(signal, onSignal);
  };
  // This listener goes first, because libraries also end the process only if their listener is the last one.
  for (const signal of signals) process.prependListener(signal, onSignal);
  return cancel;
}

/** Like `onTermination`, for a temporary directory. Copies in flight may still add files, so it tries again. */
export function removeOnTermination(dir: string): () => void {
  return onTermination(() => {
    for (let attempt = 0; attempt < 5; attempt += 1) quietly(() => rmSync(dir, { recursive: true, force: true }));
  });
}
