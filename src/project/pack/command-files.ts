/** Finds the files of a project that a command starts. It names none that it is unsure about. Pure. */
import { posix } from 'node:path';

export interface StartedFile {
  /** It may have a `*`. */
  path: string;
  /** The command starts if any of these exists. */
  spellings: string[];
  /** A module of Python may also come from a package. */
  kind: 'program' | 'script' | 'module';
}

const wrapper = /^(exec|env|nice|nohup|cross-env|npx|bundle)$/;
const javaScriptRunner = /^(node|tsx|ts-node|bun|deno)$/;
const interpreter = /^(node|tsx|ts-node|python[\d.]*|ruby|perl|(ba)?sh)$/;
/** These take subcommands too, so only an ending identifies their file. */
const launcher = /^(bun|deno|dotnet|php|(react-router|remix)-serve|fastify|pm2(-runtime)?|streamlit|puma|rackup)$/;
const pythonServer = /^((guni|uvi|hyper)corn|daphne|waitress-serve)$/;
const codeFile = /\.([cm]?[jt]sx?|py|r[bu]|php|dll)$/;
const optionWithoutValue = /^(--[\w-]+=.*|--(enable|no|trace|expose)-.*|--experimental-\w+-types|--inspect|-[uOB])$/;
const preloadOption = /^(-r|--require|--import|--(experimental-)?loader)(=|$)/;
const directoryOption = /^(--(cwd|chdir|dir|app-dir|pythonpath|filter)\b|PYTHONPATH=)/;

/** Returns the words of each command in a line or a script, without their quotes. */
export function commandsIn(script: string): string[][] {
  const commands: string[][] = [[]];
  for (const [token] of script.replace(/\\\r?\n/g, ' ').matchAll(/#.*|[;&|\n]|(?:"[^"]*"|'[^']*'|\\.|>&|[^\s;&|])+/g)) {
    if (/^[;&|\n]$/.test(token)) commands.push([]);
    else if (!token.startsWith('#')) commands.at(-1)?.push(token.replace(/"([^"]*)"|'([^']*)'|\\(.)/g, '$1$2$3'));
  }
  return commands.filter((words) => words.length > 0);
}

/** Removes the variables and the programs that only start the next word. */
export function unwrap(words: string[]): string[] {
  const [first = ''] = words;
  const name = posix.basename(first);
  if (/^\w+=/.test(first) || wrapper.test(name)) return unwrap(words.slice(1));
  return /^dotenvx?$/.test(name) && words.includes('--') ? unwrap(words.slice(words.indexOf('--') + 1)) : words;
}

/** After an unknown option, the next word may be its value or inline code. */
function scriptAmong([first, ...rest]: string[]): string | undefined {
  if (!first?.startsWith('-')) return first;
  if (optionWithoutValue.test(first)) return scriptAmong(rest);
  return preloadOption.test(first) || first === '--env-file' ? scriptAmong(rest.slice(1)) : undefined;
}

function scriptsOf(name: string, args: string[]): (string | undefined)[] {
  const after = (option: RegExp): string | undefined => args.find((_, at) => option.test(args[at - 1] ?? ''));
  // Java skips a missing part of its class path, but the first one usually has the application.
  if (name === 'java') return [after(/^-jar$/) ?? after(/^-(cp|classpath)$/)?.split(':')[0]];
  if (launcher.test(name)) return [args.find((word) => codeFile.test(word) && !word.startsWith('-'))];
  if (!interpreter.test(name)) return [];
  return [scriptAmong(name === 'tsx' && args[0] === 'watch' ? args.slice(1) : args)];
}

function spellingsOf(path: string, name: string, args: string[]): string[] {
  if (!javaScriptRunner.test(name)) return [path];
  const compiles = name !== 'node' || args.some((word) => preloadOption.test(word));
  const sources = [`${path}.ts`, `${path}.tsx`, path.replace(/js(x?)$/, 'ts$1')];
  return [path, `${path}.js`, ...(compiles ? sources : [])];
}

function modulesOf(words: string[]): StartedFile[] {
  const [program = '', ...args] = words[1] === '-m' ? words.slice(2) : words;
  // A configuration may change the directory.
  if (!pythonServer.test(posix.basename(program)) || args.some((word) => /^(-c|--config)/.test(word))) return [];
  const application = args.find((word) => /^[a-z_][\w.]*(:[a-z_][\w()]*|\.[aw]sgi)$/i.test(word));
  const path = application?.replace(/:.*/, '').replaceAll('.', '/');
  if (path === undefined) return [];
  const spellings = [path, `src/${path}`].flatMap((one) => [`${one}.py`, one]);
  return [{ path: `${path}.py`, spellings, kind: 'module' }];
}

/** @param dir the directory in which the command runs, from the top of the project */
export function filesOfCommand(words: string[], dir = '.'): StartedFile[] {
  const [program = '', ...args] = unwrap(words);
  const name = posix.basename(program);
  const files: StartedFile[] = program.includes('/') ? [{ path: program, spellings: [program], kind: 'program' }] : [];
  if (!words.some((word) => directoryOption.test(word))) {
    for (const path of scriptsOf(name, args))
      if (path) files.push({ path, spellings: spellingsOf(path, name, args), kind: 'script' });
    files.push(...modulesOf([program, ...args]));
  }
  const fromTop = (path: string): string => posix.join(dir, path);
  return files
    .filter(({ path }) => /^(?![/-])[\p{L}\p{N}_.@+*/ -]+$/u.test(path))
    .map(({ path, spellings, kind }) => ({ path: fromTop(path), spellings: spellings.map(fromTop), kind }));
}

/** It follows `cd`, and stops at the first condition. */
export function filesOfScript(script: string): StartedFile[] {
  const files: StartedFile[] = [];
  let dir = '.';
  for (const words of commandsIn(script.replace(/[^;\n]*(\|\||<<).*/s, ''))) {
    const [program = '', first = '', second = ''] = unwrap(words);
    if (/^(if|case|for|while|until|test|pushd|function)$|[[({]/.test(program)) break;
    if (program === 'cd' && !/^[\w.][\w./-]*$/.test(first)) break;
    if (program === 'cd') dir = posix.join(dir, first);
    else if (/^(ba)?sh$/.test(program) && first === '-c') files.push(...filesOfScript(`cd ${dir}; ${second}`));
    else files.push(...filesOfCommand(words, dir));
  }
  return files;
}
