/**
 * Relays a session that must not write (design/access.md). Its role may only read, but every role has the rights of
 * PUBLIC, and a session can leave PostgreSQL's read-only mode. So the server gets one statement at a time, and after each
 * one, before anything can commit, this file restores that mode and fails a transaction that has written.
 * On PostgreSQL 15, one statement can leave the mode and move a sequence that PUBLIC may use, which no rollback undoes.
 */
import type { Writable } from 'node:stream';
import { refusedPartOf, splitStatements } from './statements.ts';
import { errorMessage, int32, type Message, type MessageReader, message, send, stringsOf } from './wire.ts';

export interface Peer {
  reader: MessageReader;
  stream: Writable;
}

const requestBytesMax = 16 << 20;
/** PostgreSQL's own limit. */
const replyBytesMax = 1 << 30;

/** The types of the replies that complete Parse, Bind, Close, Describe, Execute and Sync. */
const lastReplies: Record<string, string> = { P: '1', B: '2', C: '3', D: 'Tn', E: 'CIs', S: 'Z' };
/** Errors, notices, notifications and changed settings, which may arrive at any time. */
const unrequested = 'ENAS';
/** ParseComplete, BindComplete and NoData, which the client of a simple query does not expect. */
const onlyOfExtended = '12n';

const noParameters = Buffer.alloc(2);
const parse = (name: string, sql: string): Message => message('P', name, sql, noParameters);
const bind = (name: string): Message => message('B', name, name, noParameters, noParameters, noParameters);
const execute = (name: string): Message => message('E', name, int32(0));

/** Our statements have a name, because they would otherwise replace the client's unnamed one. */
const own = 'claudecluster_read_only';
const closeOwn = [message('C', `P${own}`), message('C', `S${own}`)];
const ownStatement = (sql: string): Message[] => [parse(own, sql), bind(own), execute(own), ...closeOwn];

/** pg_stat_activity shows the last one as the query of an idle session. */
const restoreMode = [
  'SET default_transaction_read_only = on',
  'SET transaction_read_only = on /* claudecluster database connect --read-only */',
].flatMap(ownStatement);

/** An id alone proves no write, because graphical clients call txid_current(). */
const findWrite = ownStatement(`SELECT WHERE pg_catalog.pg_current_xact_id_if_assigned() IS NOT NULL AND (
  NOT pg_catalog.current_setting('track_counts')::pg_catalog.bool OR EXISTS (
    SELECT FROM pg_catalog.pg_class WHERE pg_catalog.pg_stat_get_xact_tuples_inserted(oid)
      + pg_catalog.pg_stat_get_xact_tuples_updated(oid) + pg_catalog.pg_stat_get_xact_tuples_deleted(oid) > 0))`);

/** These run no function. A query after them would take the snapshot that SET TRANSACTION must precede. */
const controlTags = /^(BEGIN|START TRANSACTION|COMMIT|ROLLBACK|SAVEPOINT|RELEASE|SET|RESET|SHOW|LOCK TABLE)\0/;

export class ReadOnlySession {
  private readonly client: Peer;
  private readonly server: Peer;
  private nextReply: Promise<Message>;
  /** After an error, the server ignores everything until the next Sync. */
  private hasFailed = false;

  /** The server must have got a startup message that turns default_transaction_read_only on. */
  constructor(client: Peer, server: Peer) {
    this.client = client;
    this.server = server;
    this.nextReply = this.readAhead(server, replyBytesMax);
  }

  /** Rejects when either side has ended. */
  async relay(): Promise<never> {
    for (let type = ''; type !== 'Z';) {
      const reply = await this.takeReply();
      await this.show(reply);
      type = reply.type;
    }
    let nextRequest = this.readAhead(this.client, requestBytesMax);
    for (;;) {
      const request = await Promise.race([this.nextReply.then(() => null), nextRequest]);
      if (request === null) {
        await this.show(await this.takeReply());
        continue;
      }
      nextRequest = this.readAhead(this.client, requestBytesMax);
      await this.handle(request);
    }
  }

  /** The end of the client also ends its running query. */
  private readAhead({ reader }: Peer, bytesMax: number): Promise<Message> {
    const next = reader.read(bytesMax);
    next.catch(() => this.server.stream.destroy());
    return next;
  }

  private async takeReply(): Promise<Message> {
    const reply = await this.nextReply;
    this.nextReply = this.readAhead(this.server, replyBytesMax);
    return reply;
  }

  private show(reply: Message): Promise<void> {
    return send(this.client.stream, reply);
  }

  private async handle(request: Message): Promise<void> {
    const { type, body } = request;
    if (type === 'X') throw new Error('the client has ended the session');
    if (type === 'S') return this.sync();
    // Each request is flushed anyway.
    if (this.hasFailed || type === 'H') return;
    if (type === 'Q') return this.query(stringsOf(body, 1)[0] ?? '');
    if (type === 'E') return this.run([request]);
    if (type === 'F') return this.refuse('a fast-path function call').then(() => this.sync());
    if (!'PBCD'.includes(type)) throw new Error(`unexpected message ${type}`);
    const refused = type === 'P' ? refusedPartOf(stringsOf(body, 2)[1] ?? '') : null;
    if (refused !== null) return this.refuse(refused);
    for await (const reply of this.ask([request])) await this.show(reply);
  }

  /** A simple query would commit by itself, and may have several statements. */
  private async query(sql: string): Promise<void> {
    for (const statement of splitStatements(sql)) {
      const refused = refusedPartOf(statement);
      if (refused !== null) await this.refuse(refused);
      else await this.run([parse('', statement), bind(''), message('D', 'P'), execute('')], onlyOfExtended);
      if (this.hasFailed) break;
    }
    await this.sync();
  }

  /** Runs a statement of the client, which learns of its success only after the check. */
  private async run(requests: Message[], hidden = ''): Promise<void> {
    let completion: Message | undefined;
    for await (const reply of this.ask(requests)) {
      if (lastReplies.E?.includes(reply.type)) completion = reply;
      else if (!hidden.includes(reply.type)) await this.show(reply);
    }
    if (completion === undefined) return;
    const isControl = completion.type === 'I' || controlTags.test(completion.body.toString('latin1'));
    let hasWritten = false;
    for await (const reply of this.ask([...closeOwn, ...(isControl ? [] : findWrite), ...restoreMode])) {
      hasWritten ||= reply.type === 'D';
      if (unrequested.includes(reply.type)) await this.show(reply);
    }
    if (this.hasFailed) return;
    await (hasWritten ? this.refuse('a statement that writes') : this.show(completion));
  }

  /** A syntax error makes the server roll back, and the client gets our reason in its place. */
  private async refuse(what: string): Promise<void> {
    const error = errorMessage('ERROR', '25006', `cannot execute ${what} in a read-only connection`);
    for await (const reply of this.ask([parse(own, 'refused by claudecluster database connect --read-only')]))
      await this.show(reply.type === 'E' ? error : reply);
  }

  private async sync(): Promise<void> {
    for await (const reply of this.ask([message('S')])) await this.show(reply);
    this.hasFailed = false;
  }

  /** Yields the replies until all requests are complete, or one has failed. */
  private async *ask(requests: Message[]): AsyncGenerator<Message> {
    void send(this.server.stream, ...requests, message('H'));
    for (const { type } of requests) {
      for (let isComplete = false; !isComplete;) {
        const reply = await this.takeReply();
        yield reply;
        if (reply.type === 'E' && type !== 'S') {
          this.hasFailed = true;
          return;
        }
        isComplete = lastReplies[type]?.includes(reply.type) === true;
      }
    }
  }
}
