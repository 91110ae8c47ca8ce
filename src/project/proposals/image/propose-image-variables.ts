/** Proposes `requires` and notes from the names of the variables that a project states. */
import { specPatterns } from '../../../release/service-spec.ts';
import { readProjectFile } from '../../manifest/project.ts';
import { listText, type Statement } from './image-statement.ts';

const exampleFiles = ['.env.example', '.env.sample', '.env.template', '.example.env', 'example.env', 'env.example'];
const secretName = /SECRET|(PASSWORD|TOKEN|_KEY|SALT)$/;

/** Under Compose, such variables come from a copy of that file, so the Compose file need not name them. */
function notesOnExample(dir: string, named: ReadonlySet<string>): string[] {
  const file = exampleFiles.find((name) => readProjectFile(dir, name) !== '');
  if (file === undefined) return [];
  const names = [...readProjectFile(dir, file).matchAll(/^(?:export )?(\w+)=/gm)]
    .map(([, name = '']) => name)
    .filter((name) => secretName.test(name) && !named.has(name));
  if (names.length === 0) return [];
  return [
    `${file} lists ${listText(names)}. Set those that production needs with \`claudecluster secrets set\`, and write its other settings in \`env\`.`,
  ];
}

/** @param provided the variables that the host sets */
export function findImageVariables(
  dir: string,
  statements: Statement[],
  provided: string[],
): { requires: string[]; notes: string[] } {
  const requires: string[] = [];
  const notes: string[] = [];
  const seen = new Set(provided);
  for (const { file, requiredVariables, setVariables } of statements) {
    const names = [...new Set([...requiredVariables, ...setVariables])].filter((name) => !seen.has(name));
    const required = names.filter((name) => requiredVariables.includes(name) && specPatterns.variable.test(name));
    const others = names.filter((name) => !required.includes(name));
    if (required.length > 0)
      notes.push(
        `${file} takes ${listText(required)} from its user. Set each with \`claudecluster secrets set\`, or remove it from \`requires\` if it is optional.`,
      );
    if (others.length > 0)
      notes.push(
        `${file} sets ${listText(others)}. The proposal copies no values: write those that production needs in \`env\`, or set them with \`claudecluster secrets set\`.`,
      );
    requires.push(...required);
    for (const name of names) seen.add(name);
  }
  return { requires, notes: [...notes, ...notesOnExample(dir, seen)] };
}

/** An image's code often cannot be changed to read a URL. */
export function notesOnUrlParts(provided: string[]): string[] {
  const examples = [
    {
      url: 'DATABASE_URL',
      line: 'DB_HOST: {expand: $CLAUDECLUSTER_DATABASE_HOST}',
      more: '_USER, _PASSWORD and _NAME',
    },
    { url: 'REDIS_URL', line: 'REDIS_HOST: {expand: $CLAUDECLUSTER_REDIS_HOST}', more: '_USER and _PASSWORD' },
  ];
  return examples
    .filter(({ url }) => provided.includes(url))
    .map(
      ({ url, line, more }) =>
        `If the application wants the parts of ${url} instead, write lines such as \`${line}\` in \`env\`. The other parts end in _PORT, ${more}.`,
    );
}
