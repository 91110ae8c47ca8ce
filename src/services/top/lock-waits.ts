/** Counts the sessions of a PostgreSQL that wait for a lock, without a login and without starting a program. */
import { readOrEmpty } from '../../base/files.ts';

/** PostgreSQL ends the title of such a process with this word, unless `update_process_title` is off. */
const waitingTitle = /^postgres: [^\0]* waiting *(\0|$)/;

/** Never throws. @param pids the processes of one server */
export const countLockWaits = (pids: number[]): number =>
  pids.filter((pid) => waitingTitle.test(readOrEmpty(`/proc/${pid}/cmdline`) ?? '')).length;
