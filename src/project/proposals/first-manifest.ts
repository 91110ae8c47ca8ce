/** Tells the user of a project that gets no proposal how to write its manifest, in the project's own language. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn } from '../../base/files.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { readProjectFile } from '../manifest/project.ts';
import { notesOnPins } from '../pack/toolchain-pins.ts';
import { fromStartScript, isPhp, readProcfile } from './find-start.ts';
import { detectBundle, detectFramework } from './frameworks.ts';
import { type DockerfileChoice, listDockerfiles, settingsOf } from './image/find-dockerfile.ts';
import { findJars } from './jar.ts';
import { findDevelopmentServer, forProduction } from './production-command.ts';
import { findRefusal } from './propose.ts';
import { resolveScripts } from './propose-command.ts';
import { findUploadDirectories } from './propose-data.ts';
import { findLocalGenerator, findPreview } from './propose-site.ts';
import { notesOnSqlite } from './sqlite-drivers.ts';

const create = (run: string): string => `create it with two lines such as \`name: shop\` and \`run: ${run}\``;
const orStatic = ' (for a site without a server, write `static: DIRECTORY` and a `domain` instead of `run`)';
const php = 'copy the manifest and apache.conf from the recipe for PHP in docs/guides/frameworks.md#php';

/** By the name of a file. Projects in any language have a package.json for their assets, so that comes last. */
const languages: [RegExp, string][] = [
  [/^META-INF$/, 'put the jar itself into a directory and deploy that directory'],
  [
    /^(pom\.xml|build\.(gradle(\.kts)?|sbt))$|\.([jw]ar|java)$/,
    'build an executable jar, which has a Main-Class, and deploy again',
  ],
  [/^(go\.mod|Cargo\.toml)$|\.(go|[cf]sproj|sln)$/, `compile the program for the hosts, then ${create('./shop')}`],
  [/^mix\.exs$/, `run \`mix release\`, then ${create('_build/prod/rel/shop/bin/shop start')}`],
  [/^Gemfile$|\.rb$/, create('bundle exec ruby app.rb')],
  [/^(pyproject\.toml|requirements\.txt|Pipfile)$|\.py$/, create('python3 app.py')],
  [/\.php$/, php],
  [/^deno\.jsonc?$/, create('deno run -A main.ts')],
  [/^(package\.json|server\.js)$/, create('node server.js')],
];

/** Says why the project's own command or pages were not proposed. */
function explainRefusal(dir: string): string | undefined {
  const written = resolveScripts(dir, readProcfile(dir).lines.get('web') ?? fromStartScript(dir)?.line ?? '').line;
  const [framework, bundle, preview] = [detectFramework(dir, written, true), detectBundle(dir), findPreview(dir)];
  const { line } = forProduction(dir, written, framework);
  const server = findDevelopmentServer(dir, line, framework);
  const fields =
    'create the manifest with `name`, a `build` for production, and `static: DIRECTORY` with a `domain` for a site or `run` for a server';
  if (server)
    return `\`${visible(server)}\` seems to be for development, and the command for production is unknown: ${fields}`;
  if (preview)
    return `${preview}/ holds a preview, which may have drafts: delete it, build the site for production and deploy again`;
  if (bundle && !bundle.needsServer)
    return `${bundle.row.name} builds into ${isDataPath(bundle.output) ? `${bundle.output}/` : 'a directory that its configuration computes'}: ${fields}`;
  const generator = findLocalGenerator(dir);
  if (generator === undefined) return undefined;
  return `hosts do not run ${generator.name}: run \`${generator.command}\` and deploy again, which proposes \`static: ${generator.output}\``;
}

function adviseOnProject(dir: string): string {
  if (['.', 'public', 'wordpress', 'web/wp'].some((top) => existsSync(join(dir, top, 'wp-settings.php'))))
    return 'follow the recipe in docs/guides/frameworks.md#wordpress, which keeps the installer private';
  if (isPhp(dir)) return php;
  if (readProjectFile(dir, 'package.json').includes('"@sveltejs/adapter-auto"'))
    return 'run `npx sv add sveltekit-adapter=adapter:node`, so that SvelteKit builds a server, and deploy again';
  const refusal = explainRefusal(dir);
  if (refusal !== undefined) return refusal;
  const jars = findJars(dir).map(({ path }) => visible(path));
  const forJar = create(`java -jar ${jars[0]}`);
  if (jars.length > 0) return jars.length === 1 ? forJar : `keep only one of ${namesText(jars)}, or ${forJar}`;
  const names = namesIn(dir);
  const known = languages.find(([file]) => names.some((name) => file.test(name)));
  if (known === undefined)
    return `create it with \`name: shop\`, and \`run\` with the command that starts the application${orStatic}`;
  return known[1] + orStatic;
}

function imageLineOf({ build, port, isPortGuessed }: DockerfileChoice): string {
  const settings = Object.entries({ ...settingsOf(build), port }).map((entry) => entry.join(': '));
  return `\`image: {${visible(settings.join(', '), 500)}}\`${isPortGuessed ? ' (that port is a guess)' : ''}`;
}

export const notesOnMissingCode = (paths: string[]): string[] =>
  paths.map(
    (path) =>
      `${visible(path, 200)} copies none of the project's code into its image, so it is not offered. It may be meant for development.`,
  );

/** For those who are not asked whether to deploy one. */
export function notesOnDockerfile(dir: string): string[] {
  const { choices, withoutCode } = listDockerfiles(dir);
  const [first, second] = choices;
  if (first === undefined) return notesOnMissingCode(withoutCode);
  const which = second ? "one of the project's Dockerfiles" : `the project's ${visible(first.build.dockerfile, 200)}`;
  return [
    `To deploy ${which} instead, let \`claudecluster deploy\` ask on a terminal, or write a manifest with ${choices.map(imageLineOf).join(', or ')}.`,
  ];
}

/** What a manifest that the user writes must allow for. */
export function notesOnNeeds(dir: string): string[] {
  const paths = findUploadDirectories(dir).join(', ');
  const uploads = paths && `The project seems to write to ${paths}. To keep those files, add \`data: [${paths}]\`.`;
  return [...(uploads ? [uploads] : []), ...notesOnSqlite(dir), ...notesOnPins(dir)];
}

export function adviseOnManifest(dir: string): string {
  if (existsSync(join(dir, 'oci-layout')) || readProjectFile(dir, 'manifest.json').includes('"RepoTags"'))
    return 'this is an image: deploy a directory whose manifest has `name: shop` and `image: {archive: FILE}`';
  const refusal = findRefusal(dir);
  return refusal === null ? adviseOnProject(dir) : `${refusal.reason}: ${refusal.remedy ?? adviseOnProject(dir)}`;
}
