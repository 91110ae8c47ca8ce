import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';

/** Where large temporary files go. On Linux that is /var/tmp, because /tmp is in memory on many hosts. */
export const temporaryRoot = (env: NodeJS.ProcessEnv): string =>
  env.TMPDIR || (process.platform === 'linux' && existsSync('/var/tmp') ? '/var/tmp' : tmpdir());
