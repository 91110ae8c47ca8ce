/**
 * Finds a denied write to the release in one line of a running service's log, and says how much of the line a visitor
 * could have chosen. Pure.
 */
import { stripVTControlCharacters } from 'node:util';
import { fieldsOf } from '../base/strict-fields.ts';
import { type DeniedWrite, parseDeniedWrite } from './denied-write.ts';
import { meetsReadOnlyImage } from './image-signs.ts';
import { writeSigns } from './log-signs.ts';
import { isHarmless, isOpenPath, type ReleasePaths } from './release-writes.ts';

/**
 * 'error': the message of a runtime, alone or after words that report a failure. 'request': it follows a part of a
 * request. 'other': it follows any other words.
 */
export type LineForm = 'error' | 'request' | 'other';

export interface LoggedWrite {
  /** The line, or the field of a JSON line that has the message. */
  message: string;
  form: LineForm;
  /** The path has the hash of the release, which a visitor does not know. */
  namesRelease: boolean;
}

const messageLengthMax = 1_000;
const sign = new RegExp(writeSigns, 'i');

const requestPart =
  /\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)\b\W{1,4}(\/|http)|HTTP\/\d|[?&][\w-]+=|\b(user.?agent|ua|referr?er|cookie|headers?|x-[a-z-]+|query|params|parameters|url)["']?( ?[:=]| [A-Z[{])/i;
/** The proxy does not see every body, so such a line never counts. */
const bodyPart = /\b(body|payload)["']?( ?[:=]| [A-Z[{])/i;
/** A file server logs the name that a visitor has asked for with one of these. */
const otherError = /ENOENT|ENAMETOOLONG|no such file|not found|does not exist/i;
const recursiveMkdir = "ENOENT: no such file or directory, mkdir '";

/** Times, tags in brackets and levels. */
const preamble = /^(?:[\s|#:,-]|\[[^\]]*\]|\d[\d:.,/TZ+-]*|(?:time|ts)=\S+|[EWF],)*/;
/** What a runtime or a tool prints before the reason. */
const heads = [
  /\[?(?:Uncaught )?(?:\w*Error: )?(?:E[A-Z]+: (?:no such file or directory)?|\[Errno \d+\] )$/,
  /(?:\S+:\d+:in [`'][^']*': |Errno::\w+(?::| \()\s?)$/,
  /(?:PHP )?(?:Warning: +)?\w+\([^()]*\): (?:[Ff]ailed to open stream: |Unable to create file .+ because )?$/,
  /(?:panic: )?(?:open|mkdir|remove|rename \S+) \S+: $/,
  /(?:(?:Caused by: )?[\w.]+Exception: [^:]+(?: \(|: )|java\.nio\.file\.)$/,
  /(?:[\w.]*Error: )?(?:SQLITE_READONLY: )?attempt to write a $/,
  /(?:[\w./-]*sh|sed|cp|mv|mkdir|touch|tee|ln): .*: $/,
];
const failureWords =
  /\b(err|\w*error|\w*exception|fail\w*|fatal|panic|warn\w*|crit\w*|cannot|can't|could not|couldn't|unable|unhandled\w*|sav(e|ing)|writ(e|ing))\b/i;

function formOf(before: string): LineForm {
  if (requestPart.test(before)) return 'request';
  const starts = heads.flatMap((head) => head.exec(before)?.index ?? []);
  const ownWords = before.slice(0, Math.min(before.length, ...starts));
  const [tags = ''] = preamble.exec(ownWords) ?? [];
  const [firstClause = ''] = ownWords.slice(tags.length).split(': ');
  return firstClause === '' || failureWords.test(tags + firstClause) ? 'error' : 'other';
}

const errorFields = ['err', 'error', 'exception', 'exc_info', 'stack', 'stack_trace', 'cause', 'context'];
const textFields = ['message', 'msg', 'event'];

/** Of a structured line, only the fields for errors and messages count. The others may hold a request. */
function messagesOf(value: unknown, depth = 0): string[] {
  if (typeof value === 'string') return value.split('\n');
  if (typeof value !== 'object' || value === null || depth > 2) return [];
  const fields = value as Record<string, unknown>;
  return [...errorFields, ...textFields].flatMap((name) => messagesOf(fields[name], depth + 1));
}

/** Returns the line without colours. Of a JSON line it returns the message about a denied write, or ''. */
export function messageIn(raw: string): string {
  const text = stripVTControlCharacters(raw).trim();
  const fields = text.startsWith('{') ? fieldsOf(text) : null;
  const message = fields ? messagesOf(fields).find((one) => sign.test(one)) : text;
  return (message ?? '').slice(0, messageLengthMax);
}

export const quotesRequest = (text: string): boolean => {
  const before = text.slice(0, sign.exec(text)?.index);
  return requestPart.test(before) || bodyPart.test(before);
};

/** Only SQLite and PHP's mkdir name no path. Any other such line may be about another file system. */
const isOfRelease = ({ path, target }: DeniedWrite, paths: ReleasePaths): boolean =>
  path === null ? target !== 'file' : !path.startsWith('/') && !isOpenPath(path, paths);

/** @param release the buildHash of the release that wrote the line */
export function parseLoggedWrite(raw: string, release: string, paths: ReleasePaths): LoggedWrite | null {
  const message = messageIn(raw);
  const at = sign.exec(message)?.index;
  if (at === undefined || isHarmless(message)) return null;
  const before = message.slice(0, at);
  if (bodyPart.test(before) || otherError.test(message.replace(recursiveMkdir, ''))) return null;

  const write = parseDeniedWrite(message);
  if (write === null) return null;
  const { path } = write;
  const isDenied =
    paths.workdir === undefined ? isOfRelease(write, paths) : path !== null && meetsReadOnlyImage(message);
  if (!isDenied) return null;

  const script = /^(?:read-only file system|permission denied) in (\S+)/i.exec(message.slice(at))?.[1] ?? '';
  const namesRelease = message.includes(`/${release}/${path}`) || script.includes(`/${release}/`);
  return { message, form: formOf(before), namesRelease: release !== '' && namesRelease };
}
