/** Expands the variables in a release's commands and values. Root's programs use this file, so it has no dependencies. */
import { basename } from 'node:path';
import type { FormatRules } from './spec-format.ts';

type Variables = Readonly<Record<string, string | undefined>>;
type LookUp = (name: string) => string | undefined;
/** Default: as a shell would. */
export type Expansion = Partial<Pick<FormatRules, 'expandsInQuotes'>>;

const reference = /\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)\})/g;
const lookUpIn =
  (variables: Variables): LookUp =>
  (name) =>
    Object.hasOwn(variables, name) ? variables[name] : undefined;

/** Expands `$NAME` and `${NAME}` once; `$$` is a dollar sign. A variable that is not set stays as written. */
function expandText(text: string, lookUp: LookUp): string {
  return text.replace(reference, (written, bare?: string, braced?: string) => {
    const name = bare ?? braced;
    return name === undefined ? '$' : (lookUp(name) ?? written);
  });
}

/**
 * Expands the arguments of a command. A value never splits an argument. The script of a shell only has `$$` replaced,
 * because the shell would read a pasted value as code.
 */
export function expandArgv(argv: readonly string[], env: Variables, { expandsInQuotes }: Expansion = {}): string[] {
  const lookUp = lookUpIn(env);
  const expanded = argv.map((word) => expandText(word, lookUp));
  const at = findScript(expanded);
  const script = argv[at];
  if (script === undefined) return expanded;
  return expanded.with(at, expandsInQuotes ? expandInQuotes(script, lookUp) : expandText(script, () => undefined));
}

/** The index of the script after `-c` of sh, bash or dash, or -1. The shell may follow a wrapper such as `env`. */
export function findScript(argv: readonly string[]): number {
  for (const [shell, word] of argv.entries()) {
    if (!['sh', 'bash', 'dash'].includes(basename(word))) continue;
    let hasScript = false;
    let at = shell + 1;
    for (; /^[-+][-\w]*$/.test(argv[at] ?? ''); at += 1) {
      const option = argv[at] ?? '';
      hasScript ||= /^-\w*c/.test(option);
      // These take a value, as in `-euo pipefail`.
      if (/^[-+]\w*[oO]|^--(rcfile|init-file)$/.test(option)) at += 1;
    }
    if (hasScript && at < argv.length) return at;
  }
  return -1;
}

/** Whether the command ends with a script that never reads the words after it, as an ENTRYPOINT in shell form does. */
export function ignoresArguments(argv: readonly string[]): boolean {
  const script = argv[findScript(argv)];
  return script !== undefined && !/\$\{?[@*\d]/.test(script);
}

/** The parts of a script that decide whether a single quote opens a string. */
const shellTokens = /\\.|\$\$?\(|<<<|<<-?[ \t]*(['"\\]?)([\w.-]+)['"]?|(?<![^\s;&|(])#|["'`()\n]/gs;

/**
 * Expands the references that a shell would not. One in single quotes becomes `'"${NAME}"'`. A quoted here-document is
 * not code, so it gets the value.
 */
function expandInQuotes(script: string, lookUp: LookUp): string {
  const forShell: LookUp = (name) => (lookUp(name) === undefined ? undefined : `'"\${${name}}"'`);
  const tokens = new RegExp(shellTokens);
  const open: string[] = [];
  const documents: { end: RegExp; isQuoted: boolean }[] = [];
  let result = '';
  let done = 0;
  /** Moves past the next match of `end`, and expands the references before it with `inside`. */
  const skipTo = (end: RegExp, inside: LookUp = () => undefined): void => {
    const from = tokens.lastIndex;
    const match = end.exec(script.slice(from));
    const to = match === null ? script.length : from + match.index + match[0].length;
    result += expandText(script.slice(done, from), () => undefined) + expandText(script.slice(from, to), inside);
    tokens.lastIndex = done = to;
  };
  for (let match = tokens.exec(script); match !== null; match = tokens.exec(script)) {
    const [token, quote, word] = match;
    if (token === (open.at(-1) === '(' ? ')' : open.at(-1))) open.pop();
    else if (token === '`' || /^\$+\($/.test(token)) open.push(token.slice(-1));
    else if (open.at(-1) === '"') tokens.lastIndex = token.startsWith('<') ? match.index + 1 : tokens.lastIndex;
    else if (token === '"' || token === '(') open.push(token);
    else if (token === "'") skipTo(/'/, forShell);
    else if (token === '#') skipTo(/$/m);
    else if (word !== undefined) documents.push({ end: new RegExp(`^\\t*${word}$`, 'm'), isQuoted: quote !== '' });
    else if (token === '\n') for (const one of documents.splice(0)) skipTo(one.end, one.isQuoted ? lookUp : undefined);
  }
  return result + expandText(script.slice(done), () => undefined);
}

/** Values that refer to each other can grow exponentially. Linux starts no program with much more than this. */
const expandedLengthMax = 1 << 20;

/**
 * Expands the values of `spec.expand`. They can refer to each other, and a value that refers to itself gets its default.
 * `overrides` replace them. Throws an Error if they grow too large.
 */
export function expandValues(
  templates: Record<string, string>,
  defaults: Variables,
  overrides: Variables,
): Record<string, string> {
  const values = new Map<string, string | undefined>();
  let length = 0;
  const resolve: LookUp = (name) => {
    if (!values.has(name)) {
      const template = lookUpIn(templates)(name);
      const override = lookUpIn(overrides)(name);
      values.set(name, override ?? lookUpIn(defaults)(name));
      if (template !== undefined && override === undefined) values.set(name, expandText(template, resolve));
    }
    length += values.get(name)?.length ?? 0;
    if (length > expandedLengthMax) throw new Error('the values with `expand` in `env` are larger than 1 MiB');
    return values.get(name);
  };
  return Object.fromEntries(Object.keys(templates).map((name) => [name, resolve(name) ?? '']));
}
