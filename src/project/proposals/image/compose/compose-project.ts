/** Chooses the Compose files and profiles that describe production, and finds the Dockerfile of each service. */
import { posix } from 'node:path';
import { visible } from '../../../manifest/field-types.ts';
import { listContainerFiles } from '../container-files.ts';
import {
  type ImageBuild,
  isForDevelopment,
  leaveOutFile,
  listText,
  pathInProject,
  type Statements,
} from '../image-statement.ts';
import type { ComposeService } from './compose-schema.ts';
import { InvalidCompose } from './compose-yaml.ts';
import { mergeCompose, readVariables } from './merge-compose.ts';

export interface ProjectService extends ComposeService {
  name: string;
  /** Undefined unless the service builds a Dockerfile of the project. */
  imageBuild: ImageBuild | undefined;
  /** It builds a stage for development, which `imageBuild` leaves out. */
  isDevelopment: boolean;
}

export interface ComposeProject extends Omit<Statements, 'statements'> {
  /** How notes name the merged files. */
  title: string;
  /** Those that Compose starts in production. */
  services: ProjectService[];
}

/** In the order of Compose's own search. */
const namesOf = (...variants: string[]): string[] =>
  variants.flatMap((variant) => [
    `compose${variant}.yaml`,
    `compose${variant}.yml`,
    `docker-compose${variant}.yml`,
    `docker-compose${variant}.yaml`,
  ]);
const baseNames = namesOf('', '.example', '.sample');
const productionNames = namesOf('.production', '.prod', '-production', '-prod', '.deploy');
const overrideNames = namesOf('.override');

/** Chooses the top of the project, or else the only directory with such files, because several are alternatives. */
function chooseFiles(found: string[]): string[] {
  const usual = found.filter((path) => [...baseNames, ...productionNames].includes(posix.basename(path)));
  const [at, ...others] = new Set(usual.map((path) => posix.dirname(path)));
  if (at === undefined || (at !== '.' && others.length > 0)) return [];
  const first = (names: string[]): string | undefined =>
    names.map((name) => posix.join(at, name)).find((path) => found.includes(path));
  return [first(baseNames), first(productionNames) ?? first(overrideNames)].filter((path) => path !== undefined);
}

function buildOf({ build }: ComposeService = {}): ImageBuild | undefined {
  if (!build || build.dockerfile_inline !== undefined) return undefined;
  const context = pathInProject(build.context ?? '.');
  const dockerfile = pathInProject(build.context ?? '.', build.dockerfile ?? 'Dockerfile');
  if (context === undefined || dockerfile === undefined) return undefined;
  return { dockerfile, context, target: build.target ?? undefined };
}

/** @param base the same service in the first file alone */
function describeService(name: string, service: ComposeService, base: ComposeService | undefined): ProjectService {
  // Production often runs a published image of the Dockerfile that the first file builds.
  const build = service.build ? buildOf(service) : buildOf(base);
  const isDevelopment = isForDevelopment(service.build?.target ?? '');
  const target = [build?.target, buildOf(base)?.target].find((one) => one && !isForDevelopment(one));
  return { ...service, name, imageBuild: build && { ...build, target }, isDevelopment };
}

/** @param enabled the profiles that `.env` turns on */
function selectServices(services: ProjectService[], enabled: string[]): ProjectService[] {
  const select = (isEnabled: (profile: string) => boolean): ProjectService[] =>
    services.filter(
      ({ profiles }) => !profiles?.length || profiles.some((one) => isEnabled(one) && !isForDevelopment(one)),
    );
  const started = select((profile) => enabled.includes(profile) || /^prod(uction)?$/.test(profile));
  // If the application itself has a profile, its users name that on the command line.
  const builds = ({ imageBuild }: ProjectService): boolean => imageBuild !== undefined;
  return services.some(builds) && !started.some(builds) ? select(() => true) : started;
}

function readServices(dir: string, files: string[]): ProjectService[] {
  const variables = readVariables(dir, posix.join(posix.dirname(files[0] ?? '.'), '.env'));
  const merged = mergeCompose(dir, files, variables);
  const bases = files.length > 1 ? mergeCompose(dir, files.slice(0, 1), variables) : merged;
  const services = [...merged].map(([name, service]) => describeService(name, service, bases.get(name)));
  return selectServices(services, variables.get('COMPOSE_PROFILES')?.split(/\s*,\s*/) ?? []);
}

export function readComposeProject(dir: string): ComposeProject {
  const found = listContainerFiles(dir, /^(docker-)?compose([._-].+)?\.ya?ml$/);
  const files = chooseFiles(found);
  const title = files.map((file) => visible(file)).join(' with ');
  const unread = found.filter((file) => !files.includes(file));
  const note = `The proposal does not merge ${listText(unread)}. If production needs volumes or variables from there, write them in \`data\` and \`env\`.`;
  const notes = unread.length > 0 ? [note] : [];
  try {
    return { title, services: readServices(dir, files), notes };
  } catch (error) {
    if (!(error instanceof InvalidCompose)) throw error;
    const leftOut = leaveOutFile(title, error.message);
    return { title, services: [], notes: [...leftOut.notes, ...notes], unreadFile: leftOut.unreadFile };
  }
}
