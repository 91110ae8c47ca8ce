/** Finds the port on which a proposed command listens. */
import { readProjectFile } from '../manifest/project.ts';
import type { Framework } from './proposal-parts.ts';
import { readSources } from './propose-extras.ts';

/** `PORT || 80`, `parseInt(env.PORT, 10) ?? 80`, `get("PORT", 80)` or `listen(80)`. */
const portInCode =
  /\bPORT(?:["'\]]*(?:, ?10)?\)?\s*(?:\|\||\?\?|:-)|["'],(?! ?10\)))\s*["']?(\d{2,5})\b|\.listen\(\s*(\d{2,5})\b/;

/** `const port = 3000`, as in the first example of Express. */
const portConstant = /\b(?:const|let|var) port = ([1-9]\d{1,4})\b.*\.listen\(\s*port\b/is;

/** A constant with that name does not count. */
const portVariable = /\$\{?PORT\b|["']PORT["',]|\benv\.PORT\b|\bPORT\b.*=\s*process\.env\b/;

/** These servers read PORT by themselves. */
const readsPortItself = /(^|[\s/])(gunicorn|puma|rails s(erver)?|(next|fastify|strapi) start|(\w+-)*serve)(\s|$)/;

/** The command, and the files that it names. */
const textsOf = (dir: string, line: string): string[] => [
  line,
  ...line.split(/\s+/).flatMap((word) => [word, `${word}.js`].map((file) => readProjectFile(dir, file))),
];

/** Whether nothing shows that the command listens on PORT, or on a port that the project names. */
export function isPortGuessed(dir: string, line: string, framework: Framework | null): boolean {
  // A framework's own server reads PORT, or has its own note. A script of Python chooses its port itself.
  if (framework?.start !== undefined && !/\.py$/.test(line)) return false;
  if (readsPortItself.test(line) || findPort(dir, line, undefined).isFixed) return false;
  const texts = [...textsOf(dir, line), ...readSources(dir).map(([, text]) => text)];
  return !/\bPORT=/.test(line) && !texts.some((text) => portVariable.test(text));
}

/** Prefers a port that the command or its script names. It is undefined if nothing suggests that it listens. */
export function findPort(
  dir: string,
  line: string,
  usual: number | undefined,
): { port: number | undefined; isFixed: boolean } {
  const texts = textsOf(dir, line);
  const inLine = /(?:\bPORT=|(?:--port|\s-p)[= ]|(?:--bind|\s-b)[= ]\S*:)(\d{2,5})\b/.exec(line)?.[1];
  const inCode = portInCode.exec(texts.join('\n'));
  const named = Number(inLine ?? inCode?.[1] ?? inCode?.[2]);
  const readsPort = texts.some((text) => /\bPORT\b/.test(text));
  const isFixed = (inLine !== undefined && !line.includes(`PORT=${inLine}`)) || inCode?.[2] !== undefined;
  if (named > 0 && named < 65_536) return { port: named, isFixed };
  const constant = Number(portConstant.exec(texts.join('\n'))?.[1]);
  if (constant < 65_536 && !texts.some((text) => /\benv(iron)?\b.*\bPORT\b|\bPORT\b.*\benv\b/.test(text)))
    return { port: constant, isFixed: true };
  return { port: usual ?? (readsPort ? 3000 : undefined), isFixed: false };
}
