/** Lets Ctrl-C, a closed terminal or a cancelled CI job stop the work without stopping the cleanup. */

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Runs `work` until it ends, or until the user interrupts: then it rejects at once and `signal` is aborted. Later signals
 * are ignored, so that the caller can finish its cleanup. A parent that dies (npm was killed) is an interruption too.
 */
export async function untilInterrupted<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const interrupted = new Promise<never>((_, reject) => {
    const interrupt = (why: string): void => {
      if (controller.signal.aborted) {
        console.error('still cleaning up');
        return;
      }
      controller.abort();
      reject(new Error(`interrupted (${why})`));
    };
    for (const name of signals) process.on(name, () => interrupt(name));
    process.stdout.on('error', () => interrupt('standard output was closed'));
    watchParent(() => interrupt('the parent process is gone'));
  });
  return Promise.race([work(controller.signal), interrupted]);
}

/** Applies only under npm, which always waits for its script. A shell may exit and leave a job running on purpose. */
function watchParent(onGone: () => void): void {
  if (process.env.npm_lifecycle_event === undefined) return;
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    onGone();
  }, 500);
  timer.unref();
}
