/** Tells a key that a start has generated from one that it has only copied out of its variables or its image. Pure. */
import { hash } from 'node:crypto';
import { posix } from 'node:path';

/** Larger files are not searched. */
export const keyBytesMax = 64 * 1024;

const keyName =
  /(^|[._-])(secrets?(_?key)?|keys?|(api|app|private|master)key|token|salt|jwt|credentials)([._-]|$)|^id_/i;
const settingsName = /^\.env|config|settings|\.(json|ya?ml|toml|ini|conf|cfg|env|properties|xml)$/i;
const ofLibrary = /\/(node_modules|vendor|(site|dist)-packages)\//;
const privateKey = /^-----BEGIN [A-Z ]*PRIVATE KEY-----/;
const randomWord = /^(?=.*\d)(?=.*[a-z])[\w+/=-]{32,200}$/i;
/** As in JSON, YAML, INI, XML, a shell or PHP. */
const assignment =
  /(?:secret|key|salt|token|pepper)\w{0,30}['"]?\s{0,40}(?:=>|[:=,>])\s{0,40}['"]?([^\s'"<>]{24,200})/gi;
/** A dot belongs to a path, an address or an expression, and seldom to a key. */
const looksRandom = /^(?=.*\d)(?=.*[a-z])[^.]+$/i;

const assignedKeysIn = (text: string): string[] =>
  [...text.matchAll(assignment)]
    .map(([, value = '']) => value.replace(/[,;]$/, ''))
    .filter((value) => looksRandom.test(value));

const digestOf = (text: string): string => hash('sha256', Buffer.from(text.trim(), 'latin1')).slice(0, 16);

/** What a record may say about the variables of a start. A short value could be guessed from its digest. */
export const digestsOfGiven = (values: string[]): string[] =>
  values
    .map((value) => Buffer.from(value).toString('latin1'))
    .flatMap((value) => [value, ...assignedKeysIn(value)])
    .filter((value) => value.trim().length >= 16)
    .map(digestOf);

/** Texts have one character for each byte. */
export interface StartFile {
  path: string;
  text: string;
  /** The text of the image's file of that path, if it has one. */
  original(): string | undefined;
}

/** @param given the result of `digestsOfGiven` */
export function hasGeneratedKey({ path, text, original }: StartFile, given: string[]): boolean {
  const isGiven = (value: string): boolean => given.includes(digestOf(value));
  if (ofLibrary.test(path) || isGiven(text)) return false;
  const name = posix.basename(path);
  const keys = keyName.test(name) || settingsName.test(name) ? assignedKeysIn(text) : [];
  if (keys.length > 0) return keys.some((key) => !isGiven(key) && !original()?.includes(key));
  return (keyName.test(name) || privateKey.test(text) || randomWord.test(text.trim())) && original() === undefined;
}
