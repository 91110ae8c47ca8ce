/**
 * Selects the lines of an output that can explain its failure. Advice reads only these, because a log also has the
 * complaints of steps that did no harm. The output is untrusted. Pure.
 */
import { stripVTControlCharacters } from 'node:util';
import { isException, isNoise } from './error-signs.ts';
import { isHarmless } from './release-writes.ts';

const lineLengthMax = 500;

export interface FailureContext {
  /** False if the program still ran when it was judged, as after a failed health check. Default: true. */
  hasEnded?: boolean;
  /** Whether a healthy start of the service has logged this line too. Default: that is not known. */
  wasSurvived?: (text: string) => boolean;
}

/** No sandbox causes these. A file that a denied write has left empty can cause an error of JSON, so that is none. */
const codeError =
  /^(?!.*\bJSON\b)(\S+ )?(SyntaxError|IndentationError|TabError|ReferenceError|NameError)\b|\((Syntax|Name)Error\)$|\b(PHP )?Parse error: |\berror TS\d+: /;

const plain = (line: string): string => stripVTControlCharacters(line.slice(0, lineLengthMax));

/** Whether the line reports a mistake in the source code. The program has then got past all earlier steps. */
export const isCodeError = (line: string): boolean => codeError.test(plain(line).trim());

/** A frame or a property belongs to the statement before it. */
const isDetail = (text: string): boolean => /^\s/.test(text) || isNoise(text.trim());

interface LineFacts {
  isCodeError: boolean;
  precedesCodeError: boolean;
  isDetail: boolean;
  isException: boolean;
  wasSurvived: boolean;
  /** Programs usually go on after such a line. */
  isHarmless: boolean;
  /** The program has ended, and has written only details and harmless lines after this one. */
  isLastWord: boolean;
}

/** The first rule that applies decides. */
function canExplain(line: LineFacts): boolean {
  if (line.isCodeError) return true;
  if (line.precedesCodeError) return false;
  if (line.isDetail) return true;
  // An exception that the previous release has caught may end this one.
  if (line.wasSurvived) return line.isException && line.isLastWord;
  // `set -e` makes any step fatal.
  if (line.isHarmless && !line.isException) return line.isLastWord;
  return true;
}

export function linesOfFailure(output: readonly string[], context: FailureContext = {}): string[] {
  const { hasEnded = true, wasSurvived = () => false } = context;
  const texts = output.map(plain);
  const codeErrorAt = texts.findLastIndex(isCodeError);
  const lastWordAt = texts.findLastIndex((text) => !isDetail(text) && !isHarmless(text));
  return output.filter((_, at) => {
    const text = texts[at] ?? '';
    return canExplain({
      isCodeError: isCodeError(text),
      precedesCodeError: at < codeErrorAt,
      isDetail: isDetail(text),
      isException: isException(text.trim()),
      wasSurvived: wasSurvived(text),
      isHarmless: isHarmless(text),
      isLastWord: hasEnded && at >= lastWordAt,
    });
  });
}
