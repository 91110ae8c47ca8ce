/** Splits the SQL that pg_dump or pg_restore has written into its objects, by the comment that precedes each. */
import { ClusterError } from '../../../errors.ts';
import { advice } from './advice.ts';

/** Each character of these texts is one byte in the dump's encoding. */
export interface DumpedObject {
  /** Counts from 1. */
  id: number;
  name: string;
  /** Such as TABLE or TABLE DATA. */
  type: string;
  schema: string;
  owner: string;
  definition: string;
  hasRows: boolean;
  /** The COPY statement, or '' if the rows are statements themselves. */
  copy: string;
}

const heading =
  /^-- (?:(Data|Statistics) for )?Name: (.*); Type: (.*?); Schema: (.*?); Owner: ?(.*?)(?:; Tablespace: .*)?$/;
/** Commands of psql, settings of the session and owners. They suit only the old server. */
const forOldServer = /^(\\|(RE)?SET |SELECT pg_catalog\.set_config\(|ALTER .* OWNER TO (\w+|".*");$)/;
/** The first object is preceded only by settings, and by the statements of --clean. */
const addsContent = /^(CREATE (?!OR REPLACE VIEW)|INSERT |COPY )/i;
const fromSession: Record<string, string> = { client_encoding: 'ENCODING', standard_conforming_strings: 'STDSTRINGS' };

const otherSql = (): ClusterError =>
  new ClusterError('verify-failed', 'the file is not the unchanged output of a recent pg_dump', {
    next: advice.otherSql,
  });

/** Returns the quote that is open after the line, or ''. pg_dump escapes a quote only by doubling it. */
function quoteAfter(line: string, before: string): string {
  const opening = /--|['"]|(?<![\w$])\$(?:[A-Za-z_]\w*)?\$/g;
  let quote = before;
  for (;;) {
    if (quote !== '') {
      const end = line.indexOf(quote, opening.lastIndex);
      if (end < 0) return quote;
      opening.lastIndex = end + quote.length;
    }
    const next = opening.exec(line)?.[0];
    if (next === undefined || next === '--') return '';
    quote = next;
  }
}

/** Keeps the definitions, and passes the rows on. The methods throw ClusterError 'verify-failed'. */
export class PlainSqlReader {
  readonly objects: DumpedObject[] = [];
  serverVersion = '';
  #state: 'start' | 'preamble' | 'statements' | 'copying' | 'complete' = 'start';
  #quote = '';
  readonly #onRows: (id: number, text: string) => void;

  constructor(onRows: (id: number, text: string) => void) {
    this.#onRows = onRows;
  }

  /** @param line has no line break */
  read(line: string): void {
    if (this.#state === 'copying') {
      if (line === '\\.') this.#state = 'statements';
      else this.#onRows(this.objects.length, `${line}\n`);
    } else if (this.#quote !== '') this.#readStatement(line);
    else if (line.startsWith('--')) this.#readComment(line);
    else if (forOldServer.test(line)) this.#readSetting(line);
    else if (line.trim() !== '') this.#readStatement(line);
  }

  end(): void {
    if (this.#state !== 'complete')
      throw new ClusterError('verify-failed', 'the dump ends too early', { next: advice.incomplete });
  }

  #add(fields: Pick<DumpedObject, 'name' | 'type'> & Partial<DumpedObject>): void {
    const id = this.objects.length + 1;
    this.objects.push({ id, schema: '', owner: '', definition: '', hasRows: false, copy: '', ...fields });
  }

  #readComment(line: string): void {
    if (line === '-- PostgreSQL database cluster dump')
      throw new ClusterError('verify-failed', 'the dump has all databases of a server', { next: advice.wholeServer });
    if (line === '-- PostgreSQL database dump' && this.#state === 'start') this.#state = 'preamble';
    if (line === '-- PostgreSQL database dump complete') this.#state = 'complete';
    this.serverVersion ||= /^-- Dumped from database version (.*)/.exec(line)?.[1] ?? '';

    const [, content, name = '', type, schema = '', owner = ''] = heading.exec(line) ?? [];
    if (type === undefined) return;
    if (this.#state === 'start' || this.#state === 'complete') throw otherSql();
    this.#state = 'statements';
    this.#add({ name, type, schema: schema === '-' ? '' : schema, owner, hasRows: content === 'Data' });
    // An empty table needs its block too.
    if (content === 'Data') this.#onRows(this.objects.length, '');
  }

  #readSetting(line: string): void {
    const setting = /^SET (\w+) = '?(.*?)'?;$/.exec(line);
    // Before 10.3, pg_dump wrote names without their schemas.
    if (setting?.[1] === 'search_path') throw otherSql();
    if (this.#state !== 'preamble') return;
    const type = fromSession[setting?.[1] ?? ''];
    if (setting && type) this.#add({ name: type, type, definition: `SET ${setting[1]} = '${setting[2]}';\n` });
    if (line.includes("set_config('search_path'"))
      this.#add({ name: 'SEARCHPATH', type: 'SEARCHPATH', definition: `${line}\n` });
  }

  #readStatement(line: string): void {
    if (this.#state === 'preamble' && !addsContent.test(line)) return;
    const object = this.objects.at(-1);
    if (this.#state !== 'statements' || object === undefined) throw otherSql();
    if (this.#quote === '' && /^COPY .* FROM stdin;$/.test(line)) {
      if (!object.hasRows || object.copy !== '') throw otherSql();
      object.copy = `${line}\n`;
      this.#state = 'copying';
      return;
    }
    if (object.copy !== '') throw otherSql();
    this.#quote = quoteAfter(line, this.#quote);
    if (object.hasRows) this.#onRows(object.id, `${line}\n`);
    else object.definition += `${line}\n`;
  }
}
