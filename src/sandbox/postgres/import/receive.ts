/**
 * Stores a dump as an archive, which pg_restore then reads several times. Plain SQL becomes an archive too, so the same
 * rules apply to it. psql would obey its \connect, and would run the rows of a failed COPY as statements.
 */
import { createReadStream, createWriteStream, openSync, rmSync, truncateSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { ClusterError } from '../../../errors.ts';
import { advice } from './advice.ts';
import { BlockWriter, tableOfContents } from './custom-format.ts';
import { PlainSqlReader } from './plain-sql.ts';

/** Returns the path of a file with that content. */
type Spool = (content: AsyncIterable<Buffer>) => Promise<string>;

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

/** Yields the complete lines of each chunk. */
async function* linesOf(file: string): AsyncGenerator<string[]> {
  let rest = '';
  for await (const chunk of createReadStream(file, 'latin1') as AsyncIterable<string>) {
    const lines = chunk.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    yield lines;
  }
  yield [rest];
}

/** Empties the script's file, so that the disk never holds more than two copies. */
async function convertScript(script: string, hasCrlf: boolean, spool: Spool): Promise<string> {
  const writer = new BlockWriter();
  const reader = new PlainSqlReader((id, rows) => writer.add(id, rows));
  async function* blocks(): AsyncGenerator<Buffer> {
    for await (const lines of linesOf(script)) {
      for (const line of lines) reader.read(hasCrlf ? line.replace(/\r$/, '') : line);
      yield bytesOf(writer.take());
    }
    reader.end();
    writer.endBlock();
    yield bytesOf(writer.take());
  }
  const rows = await spool(blocks());
  truncateSync(script);

  // Only PostgreSQL 18 loads statistics, and the import computes its own.
  const objects = reader.objects.filter(({ type }) => !type.endsWith('STATISTICS DATA'));
  async function* archive(): AsyncGenerator<Buffer> {
    yield bytesOf(tableOfContents(objects, reader.serverVersion));
    yield* createReadStream(rows);
    truncateSync(rows);
  }
  return spool(archive());
}

/**
 * Returns the path of the archive. Throws ClusterError or errno errors.
 * @param path is free, and on the right disk. Files lose that name at once, so nothing is left of them after a kill.
 */
export async function receiveDump(input: AsyncIterable<Buffer>, path: string, signal: AbortSignal): Promise<string> {
  const spool: Spool = async (content) => {
    const fd = openSync(path, 'wx', 0o600);
    rmSync(path);
    await pipeline(content, createWriteStream('', { fd, autoClose: false }), { signal });
    return `/proc/${process.pid}/fd/${fd}`;
  };
  const file = await spool(input);
  const head = (await buffer(createReadStream(file, { end: 511 }))).toString('latin1');
  if (head.startsWith('\x1f\x8b'))
    throw new ClusterError('verify-failed', 'the dump is compressed with gzip', { next: advice.compressed });
  return head.includes('\0') ? file : convertScript(file, /^.*\r\n/.test(head), spool);
}
