/** Proposes a manifest that deploys the project's Dockerfile, with what the framework's row knows. */
import { z } from 'zod';
import { parseAs } from '../base/parse-as.ts';
import { findNestedPath, isDataPath } from '../release/service-spec.ts';
import { splitCommand } from './command-line.ts';
import { readProcfile } from './find-start.ts';
import { notesOnDjango } from './framework-servers.ts';
import { detectFramework } from './frameworks.ts';
import { readPackageJson, readProjectFile } from './project.ts';
import type { Framework } from './proposal-parts.ts';
import type { ProposalOptions } from './proposal-plan.ts';
import { offerExtras, type Proposal, present, proposeName, toYaml } from './proposal-text.ts';
import { type Extra, findExtras } from './propose-extras.ts';
import { findPort } from './propose-port.ts';

interface Instruction {
  name: string;
  words: string[];
}

/** Returns the instructions of the last stage, after those of the stages that it starts from. */
function readLastStage(text: string): Instruction[] {
  const stages = new Map<string | undefined, Instruction[]>();
  const joined = text.replace(/^[ \t]*#.*\r?\n/gm, '').replace(/\\[ \t]*\r?\n/g, ' ');
  let stage: Instruction[] = [];
  for (const [, keyword = '', rest = ''] of joined.matchAll(/^[ \t]*(\w+)[ \t]+(.*)/gm)) {
    const name = keyword.toUpperCase();
    const list = parseAs(rest, z.array(z.string()));
    const words = 'value' in list ? list.value : rest.trim().split(/\s+/);
    if (name === 'FROM') {
      const [base, , alias] = words.filter((word) => !word.startsWith('--'));
      stage = [...(stages.get(base) ?? [])];
      stages.set(alias, stage);
    }
    stage.push({ name, words });
  }
  return stage;
}

const wordsOf = (stage: Instruction[], wanted: string): string[] =>
  stage.flatMap(({ name, words }) => (name === wanted ? words : []));
const lastOf = (stage: Instruction[], wanted: string): string =>
  stage.findLast(({ name }) => name === wanted)?.words.join(' ') ?? '';

interface Listener {
  run?: string | undefined;
  port: number;
  /** Whether it is known to listen on PORT. */
  readsPort: boolean;
  notes: string[];
}

function findListener(dir: string, stage: Instruction[], framework: Framework | null): Listener {
  const command = lastOf(stage, 'CMD');
  const usual = framework?.port ?? 3000;
  const replacement = framework?.inImage?.replacements?.find(({ of }) => of.test(command));
  if (replacement !== undefined)
    return { run: replacement.run, port: usual, readsPort: true, notes: [replacement.note] };
  const line = `${lastOf(stage, 'ENTRYPOINT')} ${command}`;
  // Servers name the option for an address differently.
  const found = findPort(dir, line.replace(/\s\d+(\.\d+){3}:/, ' --bind :'), undefined);
  const exposed = Number.parseInt(lastOf(stage, 'EXPOSE'), 10);
  const port = (found.isFixed ? found.port : exposed || found.port) ?? usual;
  const namesPort = found.port !== undefined || wordsOf(stage, 'ENV').some((word) => /^PORT\b/.test(word));
  const readsPort = !found.isFixed && (namesPort || framework?.inImage !== undefined);
  if (port >= 1024) return { port, readsPort, notes: [] };
  const why = `An image runs without root, so it cannot listen on port ${port}.`;
  const isPlain = /^[\w ./:=,-]+$/.test(command) && !command.includes('sh -c');
  const run = command.replace(new RegExp(`(?<=(-p|--port)[ =]|:)${port}\\b`), '$$PORT');
  if (isPlain && run !== command) return { run, port: usual, readsPort: true, notes: [`${why} \`run\` uses PORT.`] };
  return { port: usual, readsPort: true, notes: [`${why} Make sure that it listens on PORT.`] };
}

/** An image has its programs on PATH, wherever the project's directory has them. */
const withImagePython = (text: string): string => text.replaceAll('.venv/bin/python', 'python');

function commandInImage(dir: string, line: string): string | string[] {
  const { dependencies, devDependencies } = readPackageJson(dir) ?? {};
  const [program = ''] = line.split(' ');
  const command = program in { ...dependencies, ...devDependencies } ? `npx ${line}` : line;
  return 'argv' in splitCommand(command) ? command : ['sh', '-c', command];
}

/** Returns the VOLUMEs that `data` can have beside these other directories. */
function volumesOf(stage: Instruction[], others: string[]): string[] {
  const workdir = lastOf(stage, 'WORKDIR').replace(/\/?$/, '/');
  const volumes: string[] = [];
  for (const written of wordsOf(stage, 'VOLUME')) {
    const path = (written.startsWith(workdir) && workdir !== '/' ? written.slice(workdir.length) : written).replace(
      /\/$/,
      '',
    );
    const isValid = isDataPath(path.replace(/^\//, '')) && !/^(\/var)?\/(tmp|run)\b/.test(path);
    if (isValid && findNestedPath([...others, ...volumes, path]) === undefined) volumes.push(path);
  }
  return volumes;
}

export function proposeImage(dir: string, dockerfile: string, options: ProposalOptions): Proposal {
  const { domain = [], accepted = [] } = options;
  const stage = readLastStage(readProjectFile(dir, dockerfile));
  const framework = detectFramework(dir, lastOf(stage, 'CMD'), true, domain[0]);
  const { run, port, readsPort, notes } = findListener(dir, stage, framework);
  const { health, writable, ...settings } = framework?.fields ?? {};
  const known = Object.entries(framework?.inImage?.extras ?? {}) as [Extra['name'], string][];
  const found = findExtras(dir, { migrate: framework?.migrate && withImagePython(framework.migrate) });
  const extras = [
    ...found.filter((extra) => !known.some(([name]) => name === extra.name)),
    ...known.map(([name, value]) => ({
      reason: '',
      purpose: '',
      ...found.find((one) => one.name === name),
      name,
      value,
    })),
  ];
  const offer = offerExtras(
    { dir, build: null, release: null, extras, options: { accepted: [...accepted, ...known.map(([name]) => name)] } },
    (line) => commandInImage(dir, line),
  );
  const own = [offer.fields.data ?? []].flat().map(String);
  const data = [...own, ...volumesOf(stage, [...own, ...[writable ?? []].flat().map(String)])];
  const fields = present({
    name: proposeName(dir),
    image: { dockerfile },
    run,
    health,
    domain: domain.length > 1 ? domain : domain[0],
    port: domain.length > 0 && readsPort ? undefined : port,
    ...settings,
    ...offer.fields,
    data: data.length > 0 ? data : undefined,
    writable,
  });
  if (domain.length > 0 && !readsPort)
    notes.push('If the image listens on PORT, remove `port`, so that a new release can start beside the old one.');
  if ([...readProcfile(dir).lines.keys()].some((name) => name !== 'web'))
    notes.push(
      'The proposal leaves out the Procfile. Copy the commands that you need to `processes` and `releaseCommand`.',
    );
  notes.push(...(framework?.notes ?? []), ...offer.notes, ...notesOnDjango(dir, true).map(withImagePython));
  return { source: dockerfile, hasWeb: true, text: toYaml(fields) + offer.comments, extras: offer.open, notes };
}
