/** The host's end of the `database` commands. It prints a result as JSON, or an error. */
import { errorLine } from '../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { hasDatabase, socketDirectory } from '../../services/postgres.ts';
import { reindex } from './collations/reindex.ts';
import { serveTunnel } from './connect/tunnel.ts';
import { importDump } from './import/import.ts';

/** The flags of the program. Without --reindex or --connect, it imports. */
interface Flags {
  connect?: boolean;
  readOnly?: boolean;
  reindex?: boolean;
  skipFailed?: boolean;
}

async function run(flags: Flags, signal: AbortSignal): Promise<object> {
  const { STATE_DIRECTORY: state = '/nonexistent', PGHOST } = process.env;
  if (flags.reindex && hasDatabase(state)) return reindex(state, signal);
  if (!hasDatabase(state) || PGHOST !== socketDirectory(state)) {
    const next = 'deploy it with `database: postgres`, and without a PGHOST of its own';
    throw new ClusterError('refused', 'the service does not use a database of its own', { next });
  }
  if (flags.connect) return serveTunnel(state, flags.readOnly === true, signal);
  return importDump(state, flags.skipFailed === true, signal);
}

/** Returns the exit code once all output is written. */
export async function serveDatabaseCommand(flags: Flags): Promise<number> {
  const stopped = new AbortController();
  for (const name of ['SIGTERM', 'SIGHUP'])
    process.on(name, () => stopped.abort(new ClusterError('unavailable', 'the command was stopped')));
  const [code, stream, text] = await run(flags, stopped.signal).then(
    (result) => [0, process.stdout, JSON.stringify(result)] as const,
    (thrown: unknown) => [1, process.stderr, errorLine(asClusterError(thrown))] as const,
  );
  await new Promise((done) => stream.write(text, done));
  return code;
}
