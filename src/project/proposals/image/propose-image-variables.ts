/** Proposes `env`, `requires` and notes from the variables that a project states. */
import { parseEnv } from 'node:util';
import { specPatterns } from '../../../release/service-spec.ts';
import { readProjectFile } from '../../manifest/project.ts';
import { listText, type Statement } from './image-statement.ts';
import { type Judgement, judgeVariable, ownAddressFor, type Surroundings, secretName } from './judge-variable.ts';

const exampleFiles = ['.env.example', '.env.sample', '.env.template', '.example.env', 'example.env', 'env.example'];
/** These configure Compose itself, or belong to the host. */
const reservedName = /^(COMPOSE|DOCKER|CLAUDECLUSTER)_|^STATE_DIRECTORY$/;

/** Under Compose, such variables come from a copy of that file, so the Compose file need not name them. */
function readExample(
  dir: string,
  named: ReadonlySet<string>,
  image: Pick<Surroundings, 'port' | 'domain'>,
): Pick<ImageVariables, 'env' | 'notes'> {
  const file = exampleFiles.find((name) => readProjectFile(dir, name) !== '');
  if (file === undefined) return { env: {}, notes: [] };
  const variables = Object.entries(parseEnv(readProjectFile(dir, file))).filter(
    ([name]) => !named.has(name) && specPatterns.variable.test(name),
  );
  const env: ImageVariables['env'] = {};
  for (const [name, text = ''] of variables) {
    const address = ownAddressFor(name, text, image);
    if (address !== undefined) env[name] = address;
  }
  const secrets = variables.map(([name]) => name).filter((name) => secretName.test(name));
  const note = `${file} lists ${listText(secrets)}. Set those that production needs with \`claudecluster secrets set\`, and write its other settings in \`env\`.`;
  return { env, notes: secrets.length === 0 ? [] : [note] };
}

const advice: { [Kind in Exclude<Judgement['kind'], 'copied'>]: (file: string, names: string) => string } = {
  required: (file, names) =>
    `${file} needs ${names}, whose values the proposal does not copy. Set each with \`claudecluster secrets set\` or in \`env\`, or remove it from \`requires\` if it is optional. With \`--from FILE\`, that command reads an environment file.`,
  debug: (file, names) =>
    `The proposal leaves out these settings of ${file}, which seem to be for development: ${names}.`,
  unknown: (file, names) =>
    `${file} also sets ${names}. Write those that production needs in \`env\`, or set them with \`claudecluster secrets set\`.`,
};

interface ImageVariables {
  env: Record<string, string | { expand: string }>;
  requires: string[];
  notes: string[];
}

/** @param image `provided` are the variables that the host sets */
export function findImageVariables(
  dir: string,
  statements: Statement[],
  image: Pick<Surroundings, 'port' | 'data' | 'domain'> & { provided: string[] },
): ImageVariables {
  const found: ImageVariables = { env: {}, requires: [], notes: [] };
  const seen = new Set(image.provided);
  for (const { file, variables, neighbours } of statements) {
    const judged = Object.entries(variables)
      .filter(([name]) => !seen.has(name) && !reservedName.test(name) && /^[A-Za-z_][\w.-]*$/.test(name))
      // An environment file often lists each optional setting without a value.
      .filter(([, { text, origin }]) => text !== '' || origin === 'literal')
      .map(([name, value]): Judgement & { name: string } => {
        if (!specPatterns.variable.test(name)) return { name, kind: 'unknown' };
        return { name, ...judgeVariable(name, value, { ...image, variables, neighbours }) };
      });
    for (const one of judged) {
      seen.add(one.name);
      if (one.kind === 'copied') found.env[one.name] = one.value;
      if (one.kind === 'required') found.requires.push(one.name);
    }
    for (const [kind, describe] of Object.entries(advice)) {
      const names = judged.filter((one) => one.kind === kind).map(({ name }) => name);
      if (names.length > 0) found.notes.push(describe(file, listText(names)));
    }
  }
  const example = readExample(dir, seen, image);
  return { ...found, env: { ...found.env, ...example.env }, notes: [...found.notes, ...example.notes] };
}

/** An image's code often cannot be changed to read a URL. */
export function notesOnUrlParts(provided: string[], env: ImageVariables['env']): string[] {
  const references = JSON.stringify(env);
  const examples = [
    {
      url: 'DATABASE_URL',
      line: 'DB_HOST: {expand: $CLAUDECLUSTER_DATABASE_HOST}',
      more: '_USER, _PASSWORD and _NAME',
    },
    { url: 'REDIS_URL', line: 'REDIS_HOST: {expand: $CLAUDECLUSTER_REDIS_HOST}', more: '_USER and _PASSWORD' },
  ];
  return examples
    .filter(({ url }) => provided.includes(url) && !references.includes(url.replace('URL', 'PASSWORD')))
    .map(
      ({ url, line, more }) =>
        `If the application wants the parts of ${url} instead, write lines such as \`${line}\` in \`env\`. The other parts end in _PORT, ${more}.`,
    );
}
