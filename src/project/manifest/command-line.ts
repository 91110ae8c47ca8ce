/** Splits a one-line command into arguments. It knows a shell's quoting and variables, and refuses its other syntax. */

const variable = /^\$(?:\$|[A-Za-z_]\w*|\{[A-Za-z_]\w*\})/;

/** The result is input for `expandArgv`: a quoted or escaped dollar sign becomes `$$`. */
export function splitCommand(text: string): { argv: string[] } | { expected: string } {
  const line = text.trim();
  const needsShell = (syntax: string) => ({
    expected: `a command without shell syntax (${JSON.stringify(syntax)}); for a shell, write [sh, -c, "…"]`,
  });
  if (/^[A-Za-z_]\w*=/.test(line)) return { expected: 'the program first; set variables in `env`' };
  const argv: string[] = [];
  let word: string | null = null;
  let quote = '';
  const add = (part: string): void => {
    word = (word ?? '') + part;
  };
  const addLiteral = (char: string): void => add(char === '$' ? '$$' : char);
  for (let at = 0; at < line.length; at += 1) {
    const char = line.charAt(at);
    const next = line.charAt(at + 1);
    if (char === quote) quote = '';
    else if (quote === "'") addLiteral(char);
    else if (char === '\\' && (quote === '' || '$"\\`\n'.includes(next))) {
      if (next === '') return { expected: 'a character after the last backslash' };
      if (next !== '\n') addLiteral(next);
      at += 1;
    } else if (char === '$') {
      const written = variable.exec(line.slice(at))?.[0];
      if (written === undefined) return needsShell(char + next);
      at += written.length - 1;
      // Without braces, the name in "$A"b would grow when the quote is removed.
      add(/^\w["'\\]/.test(line.slice(at)) ? `\${${written.slice(1)}}` : written);
    } else if (char === '`') return needsShell(char);
    else if (quote !== '') add(char);
    else if (char === '"' || char === "'") {
      quote = char;
      add('');
    } else if ('|&;<>()*\n'.includes(char) || (word === null && '~#'.includes(char))) return needsShell(char);
    else if (char !== ' ' && char !== '\t') add(char);
    else if (word !== null) {
      argv.push(word);
      word = null;
    }
  }
  if (quote !== '') return { expected: `a closing ${quote}` };
  return { argv: word === null ? argv : [...argv, word] };
}
