/** The process group of a task: ended as a whole, in two steps. */

function signalGroup(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-pid, signal);
  } catch {
    // ESRCH: the group has already exited.
  }
}

/** Stops a process group with SIGTERM, then SIGKILL. `stopped` returns whether a stop was requested. */
export function groupEnder(
  pid: number,
  killAfterMs: number,
): { stop: () => void; kill: () => void; stopped: () => boolean } {
  let stopped = false;
  let killed = false;
  let timer: NodeJS.Timeout | undefined;
  return {
    stop: () => {
      // After the final SIGKILL another group may reuse the id.
      if (!stopped && !killed) {
        signalGroup(pid, 'SIGTERM');
        timer = setTimeout(signalGroup, killAfterMs, pid, 'SIGKILL');
      }
      stopped = true;
    },
    kill: () => {
      killed = true;
      clearTimeout(timer);
      signalGroup(pid, 'SIGKILL');
    },
    stopped: () => stopped,
  };
}
