/** Turns a line of a Procfile or of package.json, which a shell would run, into a command of a manifest. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { splitCommand } from '../manifest/command-line.ts';
import { readPackageJson } from '../manifest/project.ts';
import { programDirectories } from '../pack/programs.ts';
import type { ProposedBuild } from './proposal-parts.ts';

const scriptCall =
  /(?<=^|&& |; )((?:\w+=\S* )*)(?:npm|pnpm|yarn|bun) (?:run(?:-script)? )?([\w:.-]+)(?: --(?= ))?(?= |;|$)/g;

const pythonRunner = /(?<=^|\s)(?:uv|poetry) run (?:--(?:frozen|locked|no-sync|no-dev)? )*(?!-)(\S+\.py\b)?/g;

/** Replaces `npm start` and `npm run NAME` with their scripts, because a host may have no npm. */
export function resolveScripts(
  dir: string,
  line: string,
  build: ProposedBuild | null = null,
): { line: string; notes: string[] } {
  const scripts = new Map(Object.entries(readPackageJson(dir)?.scripts ?? {}));
  if (!scripts.has('start') && existsSync(join(dir, 'server.js'))) scripts.set('start', 'node server.js');
  const notes: string[] = [];
  const resolve = (text: string): string =>
    text.replace(scriptCall, (call, variables: string, name: string) => {
      const script = scripts.get(name)?.trim();
      if (!script) return call;
      // Each script is resolved once, so scripts that call each other end.
      scripts.delete(name);
      const hooks = [`pre${name}`, `post${name}`].filter((hook) => scripts.has(hook));
      const remedy = build === null ? 'Run it before you deploy.' : 'If it is needed, add it to `build`.';
      notes.push(...hooks.map((hook) => `The script ${hook} of package.json is left out. ${remedy}`));
      return variables + resolve(script);
    });
  // The release has the virtual environment, but not the tool that made it.
  const direct = build?.bins.includes('.venv/bin')
    ? line.replace(pythonRunner, (_, script?: string) => (script ? `python ${script}` : ''))
    : line;
  const located = resolve(direct).replace(
    /((?:^|&&|;)\s*(?:\w+=\S* +|exec +|env +)*)([^;&]+)/g,
    (_, before: string, command: string) => before + (build?.toolchain?.locate(command) ?? command),
  );
  return { line: located, notes };
}

/** A shell splits a variable that is a whole word, such as $JAVA_OPTS, and drops it if it is empty. */
const splitsVariable = (line: string): boolean =>
  /(^|\s)\$\{?(?!(PORT|STATE_DIRECTORY)\b)\w+\}?(\s|$)/.test(line.replace(/"[^"]*"|'[^']*'/g, '_'));

/** Guesses where a build will install a program. Returns undefined for one of the host. */
function plannedBin(dir: string, program: string, { bins }: ProposedBuild): string | undefined {
  if (!/^[\w.-]+$/.test(program) || /^(node|p?np[mx]|yarn|bunx?|(ba)?sh|env|exec|cd|nice|bundle)$/.test(program))
    return undefined;
  const { dependencies, devDependencies } = readPackageJson(dir) ?? {};
  if (/^python[\d.]*$/.test(program)) return bins.find((bin) => bin.startsWith('.venv'));
  return program in { ...dependencies, ...devDependencies } ? bins[0] : bins.at(-1);
}

export function commandOf(dir: string, line: string, build: ProposedBuild | null): string | string[] {
  const bins = build?.bins ?? programDirectories.filter((bin) => existsSync(join(dir, bin)));
  const [program = ''] = line.split(/\s+/);
  const installed = program.includes('/') ? undefined : bins.find((one) => existsSync(join(dir, one, program)));
  const bin = installed ?? (build === null ? undefined : plannedBin(dir, program, build));
  const direct = bin === undefined ? line : `${bin}/${line}`;
  if ('argv' in splitCommand(line) && !splitsVariable(line) && program !== 'exec') return direct;
  // With `exec`, the application is the main process and gets the stop signal.
  const isSingle = !/[;&|(\n]|^(\w+=|exec )/.test(line);
  const path = bins.length === 0 ? '' : `PATH=${bins.join(':')}:$PATH; `;
  const script = isSingle ? `exec ${direct}` : `${path}${line}`;
  // A host replaces $$ in a script.
  return ['sh', '-c', script.includes('$$') ? script.split('$').join('$$') : script];
}
