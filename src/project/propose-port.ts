/** Finds the port on which a proposed command listens. */
import { readProjectFile } from './project.ts';

/** `PORT || 80`, `parseInt(env.PORT, 10) ?? 80`, `get("PORT", 80)` or `listen(80)`. */
const portInCode =
  /\bPORT(?:["'\]]*(?:, ?10)?\)?\s*(?:\|\||\?\?|:-)|["'],(?! ?10\)))\s*["']?(\d{2,5})\b|\.listen\(\s*(\d{2,5})\b/;

/** `const port = 3000`, as in the first example of Express. */
const portConstant = /\b(?:const|let|var) port = ([1-9]\d{1,4})\b.*\.listen\(\s*port\b/is;

/** Prefers a port that the command or its script names. It is undefined if nothing suggests that it listens. */
export function findPort(
  dir: string,
  line: string,
  usual: number | undefined,
): { port: number | undefined; isFixed: boolean } {
  const texts = [
    line,
    ...line.split(/\s+/).flatMap((word) => [word, `${word}.js`].map((file) => readProjectFile(dir, file))),
  ];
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
