/** Finds out whether a proposed server would give every visitor control over it, or its code and settings. */
import { posix } from 'node:path';
import { readPackageJson, readProjectFile } from '../manifest/project.ts';
import { mayHaveDebug, readDjangoSettings, type Variables } from './django-settings.ts';
import { withCalledScripts } from './package-scripts.ts';
import { readSources } from './propose-extras.ts';

export interface Server {
  dir: string;
  /** Its command, for a shell. */
  line: string;
  /** The variables that the project sets for it. */
  variables: Variables;
  /** For a Dockerfile: the image that it starts from, and the paths that it copies from the project. */
  image?: { base: string; copied: string[] };
}

/** The texts of the files that a command names, also through a script or a directory of Node-RED. */
const namedFiles = ({ dir, line }: Server): string[] =>
  line
    .split(/[\s="']+/)
    .flatMap((word) => [word, `${word}.js`, posix.join(word, 'settings.js')])
    .map((path) => readProjectFile(dir, path));

const hasCode = ({ dir }: Server, pattern: RegExp): boolean => readSources(dir).some(([, text]) => pattern.test(text));
const isSet = ({ variables }: Server, name: string, value: RegExp): boolean => value.test(variables.get(name) ?? '');
const yes = /^(1|true|yes|on)$/i;

/** @param names a pattern for the last parts of an image's name */
const startsFrom = ({ image }: Server, names: string): boolean =>
  new RegExp(`(^|/)(${names})([:@]|$)`).test(image?.base ?? '');

function hasOpenEditor(server: Server): boolean {
  const { dir, line, image } = server;
  const isDependency = readPackageJson(dir)?.dependencies?.['node-red'] !== undefined;
  if (!isDependency && !/\bnode-red\b/.test(line) && !startsFrom(server, 'node-red')) return false;
  const copied = (image?.copied ?? []).filter((path) => posix.basename(path) === 'settings.js');
  // The settings that Node-RED generates have `adminAuth` as a comment.
  const settings = [line, ...namedFiles(server), ...copied.map((path) => readProjectFile(dir, path))]
    .map((text) => text.replace(/\/\*[\s\S]*?\*\/|(^|\s)\/\/.*/g, ''))
    .join('\n');
  if (/\bhttpAdminRoot["']?\s*[:=]\s*false\b/.test(settings)) return false;
  const admitsGuests = /\bdefault["']?\s*:\s*\{\s*["']?permissions/.test(settings);
  return admitsGuests || !/\badminAuth["']?\s*:\s*(\{|require\()/.test(settings);
}

function hasFlaskDebugger(server: Server): boolean {
  const { line } = server;
  if (/\bflask\b.* run\b/.test(line)) return /\s--debug(ger)?\b/.test(line) || isSet(server, 'FLASK_DEBUG', yes);
  // gunicorn imports the module, so it never reaches the call of `run`.
  const scripts = /\bpython[\d.]* /.test(line) ? namedFiles(server).join('\n') : '';
  const hasFlag = /^[^#\n]*(\.run\([^#]*?\bdebug\s*=\s*True|\.debug\s*=\s*True)/m.test(scripts);
  const readsVariable = /\bFlask\(/.test(scripts) && isSet(server, 'FLASK_DEBUG', yes);
  return hasFlag || readsVariable || hasCode(server, /^[\w.]+ *= *DebuggedApplication\(/m);
}

const showsRailsErrors = (server: Server): boolean =>
  /^\s*config\.consider_all_requests_local\s*=\s*true/m.test(
    readProjectFile(server.dir, 'config/environments/production.rb'),
  ) ||
  isSet(server, 'RAILS_ENV', /^development$/) ||
  /\b(rails|puma)\b.*\s(-e|--environment)[= ]development\b/.test(server.line);

/** Each pattern matches a command that lacks the option for a login, or turns the login off. */
const toolsWithoutLogin = [
  /\b(prisma|drizzle-kit) studio\b/,
  /(^|[\s/])(tensorboard|mongo-express|maildev)(\s|$)/,
  /\bmlflow (ui|server)\b(?!.*basic-auth)/,
  /(\bcelery\b.* |^)flower(?=\s|$)(?!.*--(basic[-_])?auth)/,
  /\brq-dashboard\b(?!.*--password)/,
  /\bjupyter\b(?!.*password=["']?[^\s"']).*\.token=(''|""|(?=\s|$))/,
  /\bmarimo edit\b.*--no-token\b/,
  /\bcode-server\b.*--auth[= ]none\b/,
  /\b(ttyd|gotty) (?!.*(-c|--credential)[= ])/,
];

/** These let their first visitor create the administrator. */
const imagesWithInstaller = 'wordpress|ghost|nextcloud|n8n|gitea|forgejo|uptime-kuma|matomo|joomla|drupal|metabase';
const programsWithInstaller = /(^|[\s/])(n8n( start)?$|strapi (start|develop)\b)/m;
const installerPages = ['install.php', 'app/install.php', 'install/index.php'];

const hasInstallerPage = ({ dir, image }: Server): boolean =>
  image !== undefined && installerPages.some((path) => readProjectFile(dir, path) !== '');

/** Only an image runs these. Other proposals replace them. */
const developmentBundler = /(^|[\s/])(vite( dev| serve)?( +-|$)|(next|nux[ti]|astro) dev\b|(ng|webpack) serve\b)/m;

/** The first row that fits counts. Each reason is the start of a sentence. */
const exposures: { reason: string; fits(server: Server): boolean }[] = [
  { reason: "Node-RED's editor runs any visitor's code without `adminAuth`", fits: hasOpenEditor },
  {
    reason: 'Django shows visitors your code and settings unless DEBUG is off',
    fits: ({ dir, line, variables }) => mayHaveDebug(readDjangoSettings(dir, line, variables), variables),
  },
  { reason: "Flask's debugger shows visitors your code and a console", fits: hasFlaskDebugger },
  {
    reason: 'The debug mode shows visitors your code',
    fits: (server) =>
      showsRailsErrors(server) ||
      isSet(server, 'APP_DEBUG', yes) ||
      hasCode(server, /^\w+ *= *(FastAPI|Starlette|Litestar)\([^)]*\bdebug\s*=\s*True/m),
  },
  {
    reason: 'A development server gives visitors your source',
    fits: ({ line, image }) => image !== undefined && developmentBundler.test(line),
  },
  { reason: 'This tool has no login', fits: ({ line }) => toolsWithoutLogin.some((tool) => tool.test(line)) },
  {
    reason: 'The first visitor becomes the administrator until the application is installed',
    fits: (server) =>
      startsFrom(server, imagesWithInstaller) || programsWithInstaller.test(server.line) || hasInstallerPage(server),
  },
];

/** Returns why strangers must not reach the server, or undefined. */
export function findExposure(server: Server): string | undefined {
  const line = withCalledScripts(server.dir, server.line).trim();
  const assigned = [...line.matchAll(/(?<=^|\s)([A-Z_]\w*)=["']?([^\s"';&]*)/g)];
  const variables = new Map(server.variables);
  for (const [, name = '', value = ''] of assigned) variables.set(name, value);
  return exposures.find(({ fits }) => fits({ ...server, line, variables }))?.reason;
}
