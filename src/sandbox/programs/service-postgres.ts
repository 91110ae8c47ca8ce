/** `service-postgres.js` replaces itself with the PostgreSQL of its unit's state directory. Exit code 1: it cannot start. */
import { writeSync } from 'node:fs';
import { type Execve, explain } from '../launch.ts';
import { prepareServer } from '../postgres/server.ts';

const { STATE_DIRECTORY = '/nonexistent', NOTIFY_SOCKET = '', PATH = '' } = process.env;

prepareServer(STATE_DIRECTORY).then(
  ({ argv }) => (process as unknown as Execve).execve(argv[0] ?? '', argv, { NOTIFY_SOCKET, PATH }),
  (thrown: unknown) => {
    writeSync(2, `${explain(thrown)}\n`);
    process.exitCode = 1;
  },
);
