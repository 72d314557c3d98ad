use super::*;

fn texts(value: &str, escapes: Escapes) -> Vec<String> {
    words(value, escapes).into_iter().map(|word| word.text).collect()
}

#[test]
fn words_are_those_of_systemd() {
    for (value, escapes, expect) in [
        (r#"a  "b c" 'd "e"' "#, Escapes::C, &["a", "b c", r#"d "e""#][..]),
        (r#"--x="y z" '' \"a\s\\ \x20\n"#, Escapes::C, &["--x=y z", "", r#""a \"#, " \n"]),
        (r"\x41\101\u00e4\U000000e4\xc3\xa4 '\t'", Escapes::C, &["AAäää", "\t"]),
        (r"\q a\ b \x00 \x4 \ä \xff", Escapes::C, &[r"\q", r"a\ b", r"\x00", r"\x4", r"\ä", r"\xff"]),
        (r"a\ b \x20 '\n' c\", Escapes::Plain, &["a b", "x20", "n", "c"]),
    ] {
        assert_eq!(texts(value, escapes), expect, "{value}");
    }
    let flags = |word: &Word<'_>| (word.open, word.bad_escape);
    let found: Vec<_> = words(r"a \q \xff 'b c", Escapes::C).iter().map(flags).collect();
    assert_eq!(found, [(false, false), (false, true), (false, true), (true, false)]);
}

#[test]
fn lines_continue_and_reset() {
    let mut settings = Vec::new();
    let file = "A=no section\n[Service]\n B = 'x\\\n; skipped\n  y'\nC=1\nC=\nC=2\\\\\nD=3\\ \nType=exec\nType=\n\
        TimeoutSec=5\n[Install]\nB=\n";
    add_settings(&mut settings, file);
    let settings: Vec<String> = settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let expect =
        ["B='x   y'", r"C=2\\", r"D=3\", "Type=exec", "Type=", "TimeoutStartSec=5", "TimeoutStopSec=5"];
    assert_eq!(settings, expect);
}

#[test]
fn variables_are_expanded_once() {
    let value_of = |name: &str| if name == "A" { "x 'y z' $A".to_owned() } else { String::new() };
    for (word, expect) in [
        ("$A", &["x", "y z", "$A"][..]),
        ("-${A}-", &["-x 'y z' $A-"]),
        ("$${A}", &["${A}"]),
        ("$$A", &["$A"]),
        ("$$${B}$", &["$$"]),
        ("-$A", &["-$A"]),
        ("$A/b", &[]),
        ("$B", &[]),
        ("${B}", &[""]),
        ("${B:-c}", &["${B:-c}"]),
        ("${A", &["${A"]),
    ] {
        assert_eq!(expand(word, value_of), expect, "{word}");
    }
}

#[test]
fn specifiers_are_filled_in_or_reported() {
    let name = UnitName::of(r"a-b@x\x2dy-z.service");
    let filled = name.specified("%i %I %p %P %j %N %S %%S %%%t 5% %-");
    assert_eq!(filled.as_deref(), Ok(r"x\x2dy-z x-y/z a-b a/b b a-b@x\x2dy-z /var/lib %S %/run 5% %-"));
    assert_eq!(name.specified("%H%%%p"), Err("%H%a-b".to_owned()));
    assert_eq!(UnitName::of("a@.service").specified("%p %I"), Err("a %I".to_owned()));
    assert_eq!(UnitName::of("a.b.service").specified("%n%i").as_deref(), Ok("a.b.service"));
}

#[test]
fn an_environment_file_is_no_shell_script() {
    let file = "# A=1\n; A=2\nno assignment\n B = x  'y' # z \t\nC='1\n\\2' \"\\$3\\\n\\4\"\nD=a\\\nb\\ \\\\\nE=$B\n\
        export F=1\nG=";
    let found: Vec<String> = environment_file(file).iter().map(|(name, it)| format!("{name}={it}")).collect();
    assert_eq!(found, ["B=x  'y' # z", "C=1\n\\2$3\\4", "D=ab \\", "E=$B", "export F=1", "G="]);
}

#[test]
fn numbers_are_exact_or_refused() {
    assert_eq!(
        ["90", "1min 30s", "89001ms", "1M", "1.5s", "infinity"].map(seconds)[..],
        [Some(90), Some(90), Some(90), None, None, None]
    );
    assert_eq!(["1K", "1k", "1KM", "010", "10%"].map(bytes), [Some(1024), None, None, None, None]);
}
