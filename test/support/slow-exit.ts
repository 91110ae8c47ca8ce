/**
 * Code for the end of the Node.js example. On SIGTERM it keeps running for as long as its state directory has the file
 * `hold`. It logs its start, the signal and its exit in `events` there.
 */
export const slowExit = (label: string): string => `{
  const { appendFileSync, existsSync } = await import('node:fs');
  const log = (event) => appendFileSync(process.env.STATE_DIRECTORY + '/events', event + '-${label} ');
  log('start');
  process.removeAllListeners('SIGTERM').on('SIGTERM', () => {});
  process.once('SIGTERM', () => {
    log('told');
    setInterval(() => existsSync(process.env.STATE_DIRECTORY + '/hold') || process.exit(log('exit')), 20);
  });
}`;

/** A command that logs in the same file. */
export const logEvent = (event: string): string[] => ['sh', '-c', `printf '${event} ' >> "$STATE_DIRECTORY/events"`];
