/** Opens a SQLite file with the library of Node.js. `dev up` on a Node.js before 22.16 uses that of Python. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { ClusterError } from '../../../errors.ts';

/** It waits for no lock. The promises reject with SQLite's own message. */
export interface Connection {
  /** Returns the first column. */
  query(sql: string): Promise<unknown[]>;
  backup(to: string): Promise<unknown>;
  close(): Promise<unknown>;
}

/** The types of Node.js 20 lack it. */
interface Builtin {
  DatabaseSync: new (uri: string, options: object) => { prepare(sql: string): { all(): object[] }; close(): void };
  backup(database: unknown, to: string, options: object): Promise<unknown>;
}

function openInNode({ DatabaseSync, backup }: Builtin, uri: string): Connection {
  const database = new DatabaseSync(uri, { enableDoubleQuotedStringLiterals: true });
  const rowsOf = (sql: string): object[] => database.prepare(sql).all();
  return {
    query: async (sql) => rowsOf(sql).map((row) => Object.values(row)[0]),
    backup: (to) => backup(database, to, { rate: 4096 }),
    close: async () => database.close(),
  };
}

const pythonScript = `
import contextlib, json, sqlite3, sys
db = None
for line in sys.stdin.buffer:
    call, argument = json.loads(line)
    try:
        db = db or sqlite3.connect(sys.argv[1], uri=True, timeout=0, isolation_level=None)
        answer = [row[0] for row in db.execute(argument)] if call == 'query' else []
        if call == 'backup':
            with contextlib.closing(sqlite3.connect(argument)) as to: db.backup(to)
    except Exception as error:
        answer = str(error)
    print(json.dumps(answer), flush=True)
if db: db.close()
`;

function openInPython(uri: string): Connection {
  const child = spawn('python3', ['-I', '-c', pythonScript, uri], { stdio: ['pipe', 'pipe', 'ignore'] });
  const closed = new Promise((resolve) => child.on('error', resolve).on('close', resolve));
  const answers = createInterface(child.stdout)[Symbol.asyncIterator]();
  child.stdin.on('error', () => {});
  const ask = async (...call: string[]): Promise<unknown[]> => {
    child.stdin.write(`${JSON.stringify(call)}\n`);
    const { done, value } = await answers.next();
    if (done) {
      const next = 'run `dev up` with Node.js 22.16 or newer, or install python3';
      throw new ClusterError('operator-needed', 'neither this Node.js nor python3 can read SQLite files', { next });
    }
    const answer: unknown[] | string = JSON.parse(value);
    if (typeof answer === 'string') throw new Error(answer);
    return answer;
  };
  return {
    query: (sql) => ask('query', sql),
    backup: (to) => ask('backup', to),
    close() {
      child.stdin.end();
      return closed;
    },
  };
}

/** It never creates the file. With 'immutable', SQLite takes no lock and touches no other file. */
export async function withSqlite<T>(
  file: string,
  access: 'shared' | 'immutable',
  work: (connection: Connection) => Promise<T>,
): Promise<T> {
  const uri = `${pathToFileURL(file)}?${access === 'shared' ? 'mode=rw' : 'mode=ro&immutable=1'}`;
  const builtin = process.getBuiltinModule('node:sqlite') as Builtin | undefined;
  const connection = builtin?.backup ? openInNode(builtin, uri) : openInPython(uri);
  try {
    return await work(connection);
  } finally {
    await connection.close();
  }
}

/** The message of an error of SQLite. Throws a ClusterError again. */
export function sqliteMessage(thrown: unknown): string {
  if (thrown instanceof ClusterError) throw thrown;
  return (thrown as Error).message;
}
