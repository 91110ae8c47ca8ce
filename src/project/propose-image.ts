/** Proposes a manifest that deploys the project's Dockerfile, with what the project states and the framework's row knows. */
import { join } from 'node:path';
import { splitCommand } from './command-line.ts';
import { baseImageOf, lastOf, readLastStage } from './dockerfile.ts';
import { readStatements, settingsOf } from './find-dockerfile.ts';
import { readProcfile } from './find-start.ts';
import { notesOnDjango } from './framework-servers.ts';
import { detectFramework } from './frameworks.ts';
import { readPackageJson, readProjectFile } from './project.ts';
import type { ProposalOptions } from './proposal-plan.ts';
import { offerExtras, type Proposal, present, proposeName, toYaml } from './proposal-text.ts';
import { type Extra, findExtras } from './propose-extras.ts';
import { findImageData } from './propose-image-data.ts';
import { findImageHealth, isHealth } from './propose-image-health.ts';
import { findImagePort } from './propose-image-port.ts';
import { findImageVariables } from './propose-image-variables.ts';
import { proposedWatch } from './propose-watch.ts';

interface ImageOptions extends ProposalOptions {
  /** Returns the EXPOSE of an image that this machine has, or undefined. Default: it has none. */
  exposedBy?: (image: string) => Promise<string[] | undefined>;
  /** For git, which says what the project ignores. Default: no variables. */
  env?: NodeJS.ProcessEnv;
}

/** The host's proxy needs ports 80 and 443 as soon as any service has a domain. */
const publicPortFor = (port: number): number => (port < 1024 ? 8000 + port : port);

/** An image has its programs on PATH, wherever the project's directory has them. */
const withImagePython = (text: string): string => text.replaceAll('.venv/bin/python', 'python');

function commandInImage(dir: string, line: string): string | string[] {
  const { dependencies, devDependencies } = readPackageJson(dir) ?? {};
  const [program = ''] = line.split(' ');
  const command = program in { ...dependencies, ...devDependencies } ? `npx ${line}` : line;
  return 'argv' in splitCommand(command) ? command : ['sh', '-c', command];
}

const listOf = (field: unknown): string[] => [field ?? []].flat().map(String);

const overlapReason = [
  "Two releases side by side could overwrite each other's changes in `data`, so a deployment restarts in place.",
  'Uploads and SQLite do not need the next line.',
];
const withReason = (yaml: string): string =>
  yaml.replace(/^(# )?overlap: false$/m, (line) => [...overlapReason.map((text) => `# ${text}`), line].join('\n'));

export async function proposeImage(project: string, dockerfile: string, options: ImageOptions): Promise<Proposal> {
  const { domain = [], accepted = [], env = {} } = options;
  const { build, statements, notes: notesOnFiles } = readStatements(project, dockerfile);
  const dir = join(project, build.context);
  const stage = readLastStage(readProjectFile(project, dockerfile), build.target);
  const command = lastOf(stage, 'CMD');
  const framework = detectFramework(dir, command, true, domain[0]);
  const { run, note = [] } = framework?.inImage?.replacements?.find(({ of }) => of.test(command)) ?? {};
  const baseExposes = await options.exposedBy?.(baseImageOf(stage));
  const listener = findImagePort({ dir, stage, command: run ?? command, framework, baseExposes, statements });
  const statedPath = statements.flatMap(({ healthPath }) => healthPath ?? []).find(isHealth);
  const check = statedPath ? { health: statedPath, notes: [] } : findImageHealth(stage, listener.port);
  const notes = [note, listener.notes, check.notes].flat();
  const { health, writable, ...settings } = framework?.fields ?? {};
  const known = Object.entries(framework?.inImage?.extras ?? {}) as [Extra['name'], string][];
  const found = findExtras(dir, { migrate: framework?.migrate && withImagePython(framework.migrate) });
  const statedExtras = statements.flatMap((statement) => statement.extras);
  const guessed = [
    ...found.filter((extra) => !known.some(([name]) => name === extra.name)),
    ...known.map(([name, value]) => ({
      reason: '',
      purpose: '',
      ...found.find((one) => one.name === name),
      name,
      value,
    })),
  ];
  const extras = [...statedExtras, ...guessed].filter(
    ({ name }, index, all) => all.findIndex((other) => other.name === name) === index,
  );
  const certain = [...known.map(([name]) => name), ...statedExtras.map(({ name }) => name)];
  const offer = offerExtras(
    { dir, build: null, release: null, extras, options: { accepted: [...accepted, ...certain] } },
    (line) => commandInImage(dir, line),
  );
  const taken = { data: listOf(offer.fields.data), writable: listOf(writable) };
  const { data, notes: notesOnMounts } = await findImageData({
    dir: project,
    context: build.context,
    stage,
    statements,
    taken,
    env,
  });
  const provided = [
    'PORT',
    ...(offer.fields.database ? ['DATABASE_URL'] : []),
    ...(offer.fields.redis ? ['REDIS_URL'] : []),
  ];
  const variables = findImageVariables(statements, provided);
  const requires = [...new Set([...listOf(settings.requires), ...variables.requires])];
  // Without a database server, the application probably keeps its state in those files.
  const keepsStateInFiles = offer.fields.database === undefined;
  const restartsInPlace = keepsStateInFiles && data.length > 0;
  const offersData = keepsStateInFiles && !restartsInPlace && offer.open.some(({ name }) => name === 'data');
  const fields = present({
    name: proposeName(project),
    image: { ...settingsOf(build), port: listener.port },
    run,
    health: check.health ?? health,
    domain: domain.length > 1 ? domain : domain[0],
    port: domain.length > 0 ? undefined : publicPortFor(listener.port),
    ...settings,
    requires: requires.length > 0 ? requires : undefined,
    ...offer.fields,
    data: data.length > 0 ? data : undefined,
    writable,
    overlap: restartsInPlace ? false : undefined,
  });
  if (domain.length === 0)
    notes.push(`Other machines reach the image on port ${fields.port} of its hosts, without HTTPS.`);
  if ([...readProcfile(dir).lines.keys()].some((name) => name !== 'web'))
    notes.push(
      'The proposal leaves out the Procfile. Copy the commands that you need to `processes` and `releaseCommand`.',
    );
  notes.push(...notesOnFiles, ...notesOnMounts, ...variables.notes, ...statements.flatMap((one) => one.notes));
  notes.push(...(framework?.notes ?? []), ...offer.notes, ...notesOnDjango(dir, true).map(withImagePython));
  return {
    source: [dockerfile, ...statements.map(({ file }) => file)].join(', '),
    hasWeb: true,
    text: withReason(toYaml(fields) + proposedWatch + offer.comments + (offersData ? '# overlap: false\n' : '')),
    extras: offer.open,
    notes,
  };
}
