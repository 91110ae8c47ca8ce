/** Proposes a manifest that deploys the project's Dockerfile, with what the project states and the framework's row knows. */
import { join, posix } from 'node:path';
import { parseEnv } from 'node:util';
import {
  type BaseImage,
  baseImageOf,
  copiedPathsOf,
  lastOf,
  readLastStage,
  type Stage,
  variablesOf,
  workdirOf,
} from '../../image/dockerfile.ts';
import { splitCommand } from '../../manifest/command-line.ts';
import { readPackageJson, readProjectFile } from '../../manifest/project.ts';
import { findExposure, type Server } from '../exposures.ts';
import { readProcfile } from '../find-start.ts';
import { notesOnDjango } from '../framework-servers.ts';
import { detectFramework } from '../frameworks.ts';
import type { Framework } from '../proposal-parts.ts';
import type { ProposalOptions } from '../proposal-plan.ts';
import { offerExtras, type Proposal, proposeName, singleProcess } from '../proposal-text.ts';
import { type Fields, present, toYaml } from '../proposal-yaml.ts';
import { type Extra, type ExtraName, findExtras } from '../propose-extras.ts';
import { proposedWatch } from '../propose-watch.ts';
import { findStatements, readPlatforms, settingsOf } from './find-dockerfile.ts';
import { notesOnCopiedManifest, refuseUnignored } from './ignore-list.ts';
import type { Statement } from './image-statement.ts';
import { findImageAccess } from './propose-image-access.ts';
import { findImageData, offerImageUploads } from './propose-image-data.ts';
import { findImageHealth } from './propose-image-health.ts';
import { findImageHome } from './propose-image-home.ts';
import { exposedBy, findImagePort } from './propose-image-port.ts';
import { findImageStop } from './propose-image-stop.ts';
import { findImageVariables, notesOnUrlParts } from './propose-image-variables.ts';

interface ImageOptions extends ProposalOptions {
  /** Returns the settings of an image that this machine has, or undefined. Default: it has none. */
  inspectBase?: (image: string) => Promise<BaseImage | undefined>;
  /** For git, which says what the project ignores. Default: no variables. */
  env?: NodeJS.ProcessEnv;
}

/** An image has its programs on PATH, wherever the project's directory has them. */
const withImagePython = (text: string): string => text.replaceAll('.venv/bin/python', 'python');

function commandInImage(dir: string, line: string): string | string[] {
  const { dependencies, devDependencies } = readPackageJson(dir) ?? {};
  const [program = ''] = line.split(' ');
  const command = program in { ...dependencies, ...devDependencies } ? `npx ${line}` : line;
  return 'argv' in splitCommand(command) ? command : ['sh', '-c', command];
}

const listOf = (field: unknown): string[] => [field ?? []].flat().map(String);

/** An image that copies the whole project also gets its .env, which many frameworks read. */
function describeServer(dir: string, dockerfileText: string, stage: Stage, command: string, env: Fields): Server {
  const copied = copiedPathsOf(dockerfileText);
  const isIgnored = /^(\*\*\/|\/)?(\.env\*?|\*\.env|\.?\*)\s*$/m.test(readProjectFile(dir, '.dockerignore'));
  const hasEnvFile = !isIgnored && copied.some((path) => /^\.(\/|env)?$/.test(path));
  const ofFile = Object.entries(parseEnv(hasEnvFile ? readProjectFile(dir, '.env') : ''));
  const variables = new Map([...ofFile.map(([name, value = '']) => [name, value] as const), ...variablesOf(stage)]);
  for (const [name, value] of Object.entries(env)) if (typeof value === 'string') variables.set(name, value);
  const line = `${lastOf(stage, 'ENTRYPOINT')} ${command}`;
  return { dir, line, variables, image: { base: baseImageOf(stage), copied } };
}

/** Returns the offers, and the names of those that need no question. */
function findImageExtras(
  dir: string,
  framework: Framework | null,
  statements: Statement[],
  hasData: boolean,
): { extras: Extra[]; certain: ExtraName[] } {
  const known = Object.entries(framework?.inImage?.extras ?? {}) as [ExtraName, string][];
  const migrate = framework?.migrate && withImagePython(framework.migrate);
  // The data check names the directory of a database that the project's files do not reveal.
  const found = findExtras(dir, { migrate }).filter(({ isUnused }) => !isUnused);
  const stated = statements.flatMap((statement) => statement.extras);
  const ofFramework = known.map(([name, value]) => ({
    reason: '',
    purpose: '',
    ...found.find((one) => one.name === name),
    name,
    value,
  }));
  // An image with volumes keeps its SQLite file in one of them, so a guessed directory would only mislead.
  const guessed = found.filter(({ name }) => !known.some(([other]) => other === name) && !(name === 'data' && hasData));
  const extras = [...stated, ...guessed, ...ofFramework].filter(
    ({ name }, index, all) => all.findIndex((other) => other.name === name) === index,
  );
  return { extras, certain: [...ofFramework, ...stated].map(({ name }) => name) };
}

export async function proposeImage(project: string, dockerfile: string, options: ImageOptions): Promise<Proposal> {
  const { domain = [], accepted = [], env = {} } = options;
  const {
    build,
    statements,
    unreadFile,
    notes: notesOnFiles,
  } = findStatements(project, dockerfile, readPlatforms(project));
  refuseUnignored(project, build, statements);
  const dir = join(project, build.context);
  const dockerfileText = readProjectFile(project, dockerfile);
  const stage = readLastStage(dockerfileText, build.target);
  const command = lastOf(stage, 'CMD');
  const framework = detectFramework(dir, command, true, domain[0]);
  const { run, note = [] } = framework?.inImage?.replacements?.find(({ of }) => of.test(command)) ?? {};
  const base = await options.inspectBase?.(baseImageOf(stage));
  const baseExposes = base?.exposed;
  const listener = findImagePort({ dir, stage, command: run ?? command, framework, baseExposes, statements });
  const check = findImageHealth(stage, listener.port, statements);
  const notes = [note, listener.notes, check.notes].flat();
  // An image can write everywhere.
  const { health, writable: _writable, ...settings } = framework?.fields ?? {};
  const taken = listOf(framework?.inImage?.extras?.data);
  const image = { dir: project, context: build.context, stage, base, statements };
  const volumes = await findImageData({ ...image, taken, env });
  const hasData = volumes.data.length > 0;
  const { extras, certain } = findImageExtras(dir, framework, statements, hasData);
  const offeredData = extras.filter(({ name }) => name === 'data').map(({ value }) => value);
  extras.push(...offerImageUploads({ ...image, taken: [...volumes.data, ...offeredData] }));
  const offer = offerExtras(
    { dir, build: null, release: null, extras, options: { accepted: [...accepted, ...certain] } },
    {
      toCommand: (line) => commandInImage(dir, line),
      otherFields: hasData ? ['data'] : [],
      // A volume may hold anything.
      couldOverlap: domain.length > 0 && !hasData && !framework?.isSingleProcess,
    },
  );
  const data = [...new Set([...listOf(offer.fields.data), ...volumes.data])];
  const provided = [
    'PORT',
    ...(offer.fields.database ? ['DATABASE_URL'] : []),
    ...(offer.fields.redis ? ['REDIS_URL'] : []),
  ];
  const variables = findImageVariables(dir, statements, {
    provided,
    port: listener.port,
    domain: domain[0],
    data: data.map((path) => posix.resolve(workdirOf(stage), path)),
  });
  const requires = [...new Set([...listOf(settings.requires), ...variables.requires])];
  const home = findImageHome(stage, data);
  const name = proposeName(project);
  const manifestEnv = { ...(settings.env as Fields), ...variables.env, ...(home && { HOME: home }) };
  const server = describeServer(dir, dockerfileText, stage, run ?? command, manifestEnv);
  const exposed = [...exposedBy(stage), ...(baseExposes ?? [])];
  const exposure = findExposure(server);
  const access = findImageAccess({
    service: name,
    domain,
    exposure,
    port: listener.port,
    exposed,
    statements,
    unreadFile,
  });
  const { isBehindProxy } = access;
  const stop = findImageStop(statements);
  const fields = present({
    name,
    image: { ...settingsOf(build), port: listener.port },
    run,
    health: check.isOfImage ? undefined : (check.health ?? health),
    ready: check.ready,
    domain: domain.length > 1 ? domain : domain[0],
    ...access.fields,
    ...settings,
    ...present(stop.fields),
    requires: requires.length > 0 ? requires : undefined,
    ...offer.fields,
    data: data.length > 0 ? data : undefined,
    env: manifestEnv,
    ...(isBehindProxy && framework?.isSingleProcess && { overlap: singleProcess() }),
  });
  notes.unshift(...access.notes);
  notes.push(...stop.notes);
  if ([...readProcfile(dir).lines.keys()].some((name) => name !== 'web'))
    notes.push(
      'The proposal leaves out the Procfile. Copy the commands that you need to `processes` and `releaseCommand`.',
    );
  notes.push(...notesOnFiles, ...volumes.notes, ...variables.notes, ...statements.flatMap((one) => one.notes));
  notes.push(
    ...(framework?.notesInImage ?? framework?.notes ?? []),
    ...offer.notes,
    ...notesOnUrlParts(provided, variables.env),
  );
  notes.push(...notesOnDjango(dir, server.line));
  notes.push(...notesOnCopiedManifest(project, build));
  return {
    source: [dockerfile, ...statements.map(({ file }) => file)].join(', '),
    hasWeb: true,
    text: toYaml(fields) + (isBehindProxy ? '' : proposedWatch) + offer.comments,
    extras: offer.open,
    notes,
  };
}
