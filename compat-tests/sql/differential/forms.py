"""Forms of random expressions, by result type. `{type}` stands for another expression."""


def _split(forms: dict[str, str]) -> dict[str, list[str]]:
    return {of: [form.strip() for form in text.split(";")] for of, text in forms.items()}


LITERALS = _split({
    "int": "0; 1; 2; 3; -1; 7; 10; -12; 255; 2147483647; 5000000000; 3::smallint; null::int",
    "numeric": "0.1; 0.3; 1.5; 2.50; -0.5; 100.0; 1e3; 0.001; 12345.6789; 99999999999999999999; null::numeric",
    "float": "0.1::float8; 1.5::float; -2.5::float8; 1e10::float8; 0.1::real; 'NaN'::float8; '-Infinity'::float8; 0::float8",
    "text": "'a'::text; 'ab'; ''; 'A b'; 'é'; '10'; ' x '; 'a,b'; '%'; 'ab'::varchar(5); 'a'::char(3); null::text",
    "bool": "true; false; null::bool",
    "date": "date '2024-01-31'; date '2024-02-29'; date '2024-03-31'; '1999-12-31'::date",
    "timestamp": "timestamp '2024-01-31 06:00'; timestamp '2024-03-31 02:30'; '2023-11-05 01:30:00.25'::timestamp",
    "timestamptz": "timestamptz '2024-01-31 00:00+00'; timestamptz '2024-03-30 23:30'; '2023-10-29T00:30:00Z'::timestamptz",
    "interval": "interval '6 hours'; interval '1 day'; interval '24 hours'; interval '1 mon'; interval '-1.5 days'; interval '90' minute",
    "jsonb": """'{{"qty": 12}}'::jsonb; '[1, "a", null]'::jsonb; '5'::jsonb; '"a"'::jsonb; 'null'::jsonb; '{{"a": {{"b": [1]}}}}'::jsonb""",
    "array": "array[1::bigint, 2, 3]; '{{}}'::bigint[]; '{{3,null}}'::bigint[]",
})

COLUMNS = _split({
    "int": "{t}.id; {t}.qty; {t}.qty::int", "numeric": "{t}.price; {t}.qty::numeric(8, 2)", "float": "{t}.price::float8",
    "text": "{t}.name; {t}.key", "bool": "{t}.ok", "date": "{t}.ts::date", "timestamp": "{t}.ts::timestamp",
    "timestamptz": "{t}.ts::timestamptz", "interval": "({t}.qty * interval '5 hours')", "jsonb": "{t}.doc::jsonb; {t}.value::jsonb",
    "array": "array[{t}.id, {t}.qty]",
})

FORMS = _split({
    "int": """{int} + {int}; {int} - {int}; {int} * {int}; {int} / {int}; {int} % {int}; - {int}; abs({int}); mod({int}, {int});
        {numeric}::int; {float}::bigint; length({text}); strpos({text}, {text}); {date} - {date}; {bool}::int; {int} & {int};
        {int} | {int}; cardinality({array}); ({array})[2]; position({text} in {text}); gcd({int}, {int})""",
    "numeric": """{numeric} + {number}; {numeric} - {numeric}; {numeric} * {int}; {numeric} * {numeric}; {numeric} / {int};
        {int} / {numeric}; {numeric} % {numeric}; round({numeric}); round({numeric}, 2); trunc({numeric}, 1); ceil({numeric});
        {float}::numeric; {numeric}::numeric(7, 1); extract(epoch from {time}); extract(day from {time}); extract(second from {timestamp});
        extract(hour from {timestamptz}); extract(epoch from {interval}); sign({numeric}); - {numeric}""",
    "float": """{float} + {number}; {float} * {number}; {number} / {float}; {int}::float; {numeric}::real; sqrt(abs({float})); {int} ^ 2;
        - {float} ^ 2; round({float}); floor({float}); date_part('dow', {time}); - {float}""",
    "text": """{text} || {text}; {text} || {any}; {any}::text; upper({text}); lower({text}); initcap({text}); trim({text});
        substring({text} from 2 for 2); substr({text}, 0, 2); left({text}, -1); replace({text}, 'a', 'bb'); lpad({text}, 4, '*');
        concat({any}, {any}); concat_ws('-', {any}, {any}); format('%s/%L', {any}, {any}); split_part({text}, ' ', 1); md5({text});
        to_char({time}, 'YYYY-MM-DD HH24:MI:SS Dy'); to_char({number}, 'FM9990.00'); {jsonb} ->> 'qty'; {jsonb} #>> '{{a,b,1}}';
        jsonb_typeof({jsonb}); array_to_string({array}, ',', '?'); regexp_replace({text}, '[a-c]+', 'X', 'g'); {text}::varchar(2)""",
    "bool": """{number} = {number}; {number} < {number}; {int} >= {int}; {int} <> {int}; {text} < {text}; {text} = {text}; {time} <= {time};
        {time} = {time}; {interval} > {interval}; {interval} = {interval}; {jsonb} > {jsonb}; {jsonb} @> {jsonb}; {jsonb} ? 'qty';
        {bool} and {bool}; {bool} or {bool}; {bool} and {bool}; {bool} or {bool}; not {bool}; {bool} = {bool}; {any} is null;
        {any} is not null; {bool} is not true; {bool} is unknown; {int} is distinct from {number}; {text} is not distinct from {text};
        {number} between {number} and {number}; {int} not between 1 and {int}; {int} in (1, 3, {int}); {int} not in (0, {number});
        {text} in ('a', 'ab'); {int} not in (1, null); {text} like 'a%'; {text} not like '_'; {text} ilike {text}; {text} ~ '^[a-z]+$';
        {text} similar to '(a|b)+'; {int} = any({array}); {int} < all({array}); {array} && {array}; {array} < {array};
        ({int}, {text}) < ({int}, {text}); ({int}, {int}) in ((1, 3), ({int}, 2)); ({int}, {any}) is not null""",
    "date": "{date} + 30; {date} - 1; {time}::date",
    "timestamp": """{date} + {interval}; {timestamp} - {interval}; {time}::timestamp; date_trunc('week', {timestamp});
        {timestamptz} at time zone 'Asia/Tokyo'; date_bin('15 minutes', {timestamp}, timestamp '2001-01-01')""",
    "timestamptz": """{timestamptz} + {interval}; {time}::timestamptz; date_trunc('day', {timestamptz}); date_trunc('month', {date});
        {timestamp} at time zone 'Europe/Oslo'; to_timestamp({int})""",
    "interval": """{interval} + {interval}; {interval} * {number}; {interval} / 7; - {interval}; {timestamp} - {timestamp};
        {timestamptz} - {time}; age({timestamp}, {timestamp}); justify_hours({interval})""",
    "jsonb": """{jsonb} -> 'qty'; {jsonb} -> 0; {jsonb} #> '{{a,b}}'; {jsonb} || {jsonb}; to_jsonb({any});
        jsonb_build_object('k', {any}, 'a', {any}); jsonb_build_array({any})""",
    "array": "array[{int}::bigint, {int}]; {array} || {array}; array_append({array}, {int}); ({array})[2:]",
})

# For every type; `{same}` is the result's.
GENERIC = [
    "coalesce({same}, {same})", "nullif({same}, {same})", "greatest({same}, {same})", "least({same}, {same}, {same})",
    "case when {bool} then {same} else {same} end", "case {int} when 1 then {same} when {int} then {same} end",
]
FAMILIES = {"number": ["int", "numeric", "float"], "time": ["date", "timestamp", "timestamptz"], "any": list(FORMS)}

# Their results do not depend on the order of rows.
AGGREGATES = _split({"all": """count(*); count({any}); count(distinct {any}); sum({int}); sum(distinct {t}.qty); sum({t}.price); avg({int});
    avg({t}.price::float8); sum({t}.price::numeric * 1.5); avg({t}.qty::numeric(8, 2)); min({int}); max({text}::text); min({t}.price); max({time});
    bool_and({bool}); bool_or({bool}); stddev({t}.qty); var_pop({t}.id); sum({interval})"""})["all"]
ORDERED_AGGREGATES = _split({"all": """string_agg({t}.name, ',' order by {t}.name desc); array_agg({t}.qty order by {t}.qty nulls first);
    array_agg(distinct {t}.id); jsonb_agg({t}.price order by {t}.price); string_agg(distinct {t}.name, '|'); json_agg({t} order by {t}.key);
    percentile_cont(0.3) within group (order by {t}.price); percentile_disc(0.5) within group (order by {t}.qty desc);
    mode() within group (order by {t}.id)"""})["all"]
