import java.math.BigDecimal;
import java.sql.*;
import java.time.OffsetDateTime;
import java.util.*;
import java.util.concurrent.Callable;

/**
 * Checks PostgreSQL's JDBC driver on the topics that harness/sql.py has filled: `Jdbc HOST:PORT/DATABASE CHECK`.
 * The checks `metabase` and `dbeaver` use the catalogs, functions and syntax that those tools use; they do not run the tools.
 */
public class Jdbc {
    static int checks, failed;

    public static void main(String[] arguments) throws Exception {
        try (Connection connection = DriverManager.getConnection("jdbc:postgresql://" + arguments[0], "ana", "")) {
            connection.setReadOnly(true);
            connection.setTransactionIsolation(Connection.TRANSACTION_READ_UNCOMMITTED);
            switch (arguments[1]) {
                case "metadata" -> metadata(connection, connection.getMetaData());
                case "queries" -> queries(connection);
                case "metabase" -> metabase(connection);
                case "dbeaver" -> dbeaver(connection);
                default -> throw new IllegalArgumentException(arguments[1]);
            }
        }
        System.out.println((checks - failed) + " of " + checks + " checks");
        System.exit(failed == 0 ? 0 : 1);
    }

    static void metadata(Connection connection, DatabaseMetaData about) throws SQLException {
        String database = connection.getCatalog();
        check("true public", () -> connection.isValid(300) + " " + connection.getSchema());
        check(Connection.TRANSACTION_READ_UNCOMMITTED, connection::getTransactionIsolation);
        check("PostgreSQL 15 ana", () -> about.getDatabaseProductName() + " " + about.getDatabaseMajorVersion() + " " + about.getUserName());
        check(true, () -> about.getSQLKeywords().contains("ilike"));
        check(true, () -> about.getMaxColumnNameLength() >= 63 && about.getMaxColumnsInIndex() == 32);
        check(Connection.TRANSACTION_READ_UNCOMMITTED, about::getDefaultTransactionIsolation);
        check(true, () -> rows(about.getCatalogs(), "TABLE_CAT").contains(database));
        check(List.of("information_schema", "pg_catalog", "public"), () -> rows(about.getSchemas(), "TABLE_SCHEM"));
        check(List.of("shop.page-views TABLE", "users TABLE"),
            () -> rows(about.getTables(database, null, "%", new String[] {"TABLE", "VIEW"}), "TABLE_NAME", "TABLE_TYPE"));
        check(List.of("SYSTEM TABLE"), () -> rows(about.getTables(null, null, "pg_class", null), "TABLE_TYPE"));
        check(List.of("key text 1", "city text 2", "age int8 3", "score numeric 4", "active bool 5", "value text 6"),
            () -> rows(about.getColumns(null, "public", "users", "%"), "COLUMN_NAME", "TYPE_NAME", "ORDINAL_POSITION"));
        check(List.of("93 35 6 YES"),
            () -> rows(about.getColumns(null, null, "shop%", "timestamp"), "DATA_TYPE", "COLUMN_SIZE", "DECIMAL_DIGITS", "IS_NULLABLE"));
        check(true, () -> rows(about.getTypeInfo(), "TYPE_NAME", "DATA_TYPE").containsAll(List.of("int8 -5", "numeric 2", "_text 2003")));
        check(true, () -> rows(about.getTablePrivileges(null, "public", "users"), "PRIVILEGE").contains("SELECT"));
        check(true, () -> rows(about.getColumnPrivileges(null, "public", "users", "age"), "PRIVILEGE").contains("SELECT"));
        check(List.of("pi"), () -> rows(about.getFunctions(null, "pg_catalog", "pi"), "FUNCTION_NAME"));
        check(List.of("text", "int4"), () -> rows(about.getFunctionColumns(null, null, "chr", "%"), "TYPE_NAME"));
        List<Callable<ResultSet>> empty = List.of(
            () -> about.getPrimaryKeys(null, "public", "users"), () -> about.getImportedKeys(null, "public", "users"),
            () -> about.getExportedKeys(null, "public", "users"), () -> about.getCrossReference(null, null, "users", null, null, "users"),
            () -> about.getIndexInfo(null, "public", "users", false, false), () -> about.getBestRowIdentifier(null, "public", "users", 0, true),
            () -> about.getProcedures(null, "public", "%"), () -> about.getProcedureColumns(null, "public", "%", "%"),
            () -> about.getUDTs(null, "public", "%", new int[] {Types.DISTINCT}));
        for (Callable<ResultSet> call : empty) {
            check(false, () -> call.call().next());
        }
    }

    static void metabase(Connection connection) {
        query(connection, "UTC", "show timezone;");
        query(connection, "shop.page-views TABLE null; users TABLE null", """
            select c.relname as "name", case c.relkind when 'r' then 'TABLE' when 'v' then 'VIEW' else null end as "type", d.description,
                nullif(s.n_live_tup, 0) as "rows" from "pg_catalog"."pg_class" as c inner join "pg_catalog"."pg_namespace" as n on c.relnamespace = n.oid
            left join pg_catalog.pg_description d on d.objoid = c.oid and d.objsubid = 0 and d.classoid = 'pg_class'::regclass
            left join pg_stat_user_tables s on s.schemaname = n.nspname and s.relname = c.relname
            where n.nspname !~ '^pg_' and c.relkind in ('r', 'p', 'v', 'f', 'm') and n.nspname in (?) order by "type", "name"
            """, "public");
        query(connection, "shop.page-views true null; users true null", """
            with granted as (select t.name as table, has_any_column_privilege(current_user, '"' || t.schemaname || '"."' || t.name || '"', 'select') as select,
                null as role from (select schemaname, tablename as name from pg_tables union select schemaname, viewname from pg_views
                union select schemaname, matviewname from pg_matviews) t
                where t.schemaname !~ '^pg_' and t.schemaname <> 'information_schema' and has_schema_privilege(current_user, t.schemaname, 'usage'))
            select g.* from granted g order by 1""");
        query(connection, "key text 0; city text 1; age int8 2; score numeric 3; active bool 4; value text 5", """
            select c.column_name as name, format('%s', c.udt_name), c.ordinal_position - 1 as position, k.column_name is not null,
                col_description(cast(cast(format('%I.%I', cast(c.table_schema as text), cast(c.table_name as text)) as regclass) as oid), c.ordinal_position),
                (column_default is null or lower(column_default) = 'null') and is_nullable = 'NO' and not is_identity <> 'NO', is_generated = 'ALWAYS'
            from information_schema.columns c left join (select t.table_name, u.column_name from information_schema.table_constraints t
                join information_schema.key_column_usage u on t.constraint_name = u.constraint_name where t.constraint_type = 'PRIMARY KEY') k
                on c.table_name = k.table_name and c.column_name = k.column_name
            where c.table_schema !~ '^information_schema|pg_' and c.table_name in (?)
            union all select a.attname, case when true then format('%s', t.typname) end, a.attnum - 1, false, col_description(c.oid, a.attnum), false, false
            from pg_class c join pg_attribute a on a.attrelid = c.oid join pg_type t on t.oid = a.atttypid where c.relkind = 'm' order by position
            """, "users");
        query(connection, "", "select typname from pg_type t where t.oid in (select distinct enumtypid from pg_enum e)");
        query(connection, "", """
            select a.attname from pg_constraint c join pg_attribute a on c.conrelid = a.attrelid where c.contype = 'f'::char and a.attnum = any(c.conkey)""");
        query(connection, "", """
            select trim(both '"' from pg_catalog.pg_get_indexdef(x.oid, x.pos, false)) from (select i.indexrelid as oid,
                (information_schema._pg_expandarray(i.indkey)).n as pos from pg_index i
                where pg_get_expr(i.indpred, i.indrelid) is null and i.indrelid = 'users'::regclass) x where x.pos = 1""");
        query(connection, "", "SELECT TRUE AS \"_\" FROM \"public\".\"users\" WHERE 1 <> 1 LIMIT 0");
        query(connection, "2023-11-12 60 29.5", """
            -- Metabase
            SELECT CAST((DATE_TRUNC('week', ("public"."shop.page-views"."timestamp" + INTERVAL '1 day')) + INTERVAL '-1 day') AS date) AS "week", COUNT(*) AS "count",
                PERCENTILE_CONT(0.5) within group (ORDER BY "public"."shop.page-views"."ms") FROM "public"."shop.page-views"
            WHERE SUBSTRING("public"."shop.page-views"."key", 1, 1234) LIKE ? GROUP BY 1""", "u%");
    }

    static void dbeaver(Connection connection) throws SQLException {
        long users = Long.parseLong(rows(connection.createStatement().executeQuery("select oid from pg_class where relname = 'users'"), "oid").get(0));
        query(connection, "public ANONYMOUS", "SELECT current_schema(),session_user");
        query(connection, "\"$user\", public", "SHOW search_path");
        check(false, () -> connection.createStatement().execute("SET search_path = public,\"$user\""));
        query(connection, "UTF8 true", "select pg_encoding_to_char(encoding), datallowconn from pg_catalog.pg_database db where datname = ?",
            connection.getCatalog());
        query(connection, "standard_conforming_strings on", "select * from pg_catalog.pg_settings where name = ?", "standard_conforming_strings");
        query(connection, "information_schema; pg_catalog; public", """
            select nspname, n.*, d.description from pg_catalog.pg_namespace n left outer join pg_catalog.pg_description d
            on d.objoid = n.oid and d.classoid = 'pg_namespace'::regclass where nspname !~ '^pg_t' order by 1""");
        query(connection, "20 20 int8; 1016 1016 _int8", """
            select t.oid, t.*, c.relkind, format_type(nullif(t.typbasetype, 0), t.typtypmod) as base from pg_type t left join pg_type e on e.oid = t.typelem
            left join pg_class c on c.oid = t.typrelid where (e.typcategory is null or e.typcategory <> 'C') and t.typname ~ '^_?int8$' order by 1""");
        query(connection, "shop.page-views null null; users null null", """
            select relname, pg_get_expr(c.relpartbound, c.oid), pg_get_partkeydef(c.oid), c.oid, c.*, pg_total_relation_size(c.oid)
            from pg_class c where c.relnamespace = ? and c.relkind not in ('i', 'I', 'c') order by 1""", 2200L);
        query(connection, "key; city; age; score; active; value", """
            select attname, c.relname, a.*, pg_get_expr(d.adbin, d.adrelid, true), p.objid from pg_attribute a inner join pg_class c on (a.attrelid = c.oid)
            left outer join pg_attrdef d on (a.attrelid = d.adrelid and a.attnum = d.adnum)
            left outer join pg_depend p on p.refobjid = a.attrelid and p.deptype = 'i' and p.refobjsubid = a.attnum and p.classid = p.refclassid
            where not a.attisdropped and a.attnum > 0 and c.oid = ? order by a.attnum""", users);
        query(connection, "", """
            select c.oid, c.*, case when c.contype = 'c' then "substring"(pg_get_constraintdef(c.oid), 7) else null end source from pg_constraint c
            left join pg_description d on d.objoid = c.oid and d.classoid = 'pg_constraint'::regclass where c.conrelid = ? order by c.oid""", users);
        query(connection, "", """
            select i.*, i.indkey as keys, pg_get_expr(i.indexprs, i.indrelid, true), pg_relation_size(i.indexrelid), pg_stat_get_numscans(i.indexrelid)
            from pg_index i where i.indrelid = ?""", users);
        query(connection, "", "select p.oid as id, p.*, pg_get_expr(p.proargdefaults, 0) from pg_proc p where p.pronamespace = ? order by p.proname", 2200L);
        query(connection, "", "select i.*, c.relnamespace from pg_inherits i, \"pg_catalog\".pg_class c where i.inhrelid = ? and c.oid = i.inhparent", users);
        query(connection, "ANONYMOUS", "select a.rolname, a.*, d.description from pg_roles a left join pg_shdescription d on a.oid = d.objoid where rolname = user");
        query(connection, "1663 pg_default", "select t.*, pg_tablespace_location(t.oid) from pg_tablespace t order by t.oid limit 1");
        for (String table : List.of("pg_enum", "pg_default_acl", "pg_policies", "pg_event_trigger", "pg_foreign_server")) {
            query(connection, "", "select * from pg_catalog." + table);
        }
        query(connection, "u7 Rome 7", "SELECT u.* FROM public.users AS u WHERE age = 7");
    }

    /** The expected rows have as many leading columns as are compared. */
    static void query(Connection connection, String expected, String query, Object... parameters) {
        check(expected, () -> {
            try (PreparedStatement statement = connection.prepareStatement(query)) {
                for (int at = 0; at < parameters.length; at++) {
                    statement.setObject(at + 1, parameters[at]);
                }
                StringJoiner rows = new StringJoiner("; ");
                for (ResultSet found = statement.executeQuery(); found.next();) {
                    StringJoiner row = new StringJoiner(" ");
                    for (int at = 1; at <= Math.min(expected.split("; ")[0].split(" ").length, found.getMetaData().getColumnCount()); at++) {
                        row.add(String.valueOf(found.getObject(at)));
                    }
                    rows.add(row.toString());
                }
                return rows.toString();
            }
        });
    }

    static void queries(Connection connection) throws SQLException {
        String query = "SELECT \"public\".\"users\".\"age\" AS \"age\", score, active FROM \"public\".\"users\" WHERE key = ? AND age < ?";
        try (PreparedStatement statement = connection.prepareStatement(query)) {
            // From the fifth time on it is prepared at the server, and its values come in binary.
            for (int age = 1; age < 9; age++) {
                statement.setString(1, "u" + age);
                statement.setInt(2, 50);
                expect(List.of(age + " " + age / 4.0 + " " + (age % 2 == 0)), rows(statement.executeQuery(), "age", "score", "active"));
            }
        }
        try (PreparedStatement statement = connection.prepareStatement("select min(timestamp) from \"shop.page-views\" where timestamp > ?")) {
            statement.setTimestamp(1, new Timestamp(1_700_000_000_000L));
            ResultSet first = statement.executeQuery();
            first.next();
            expect(1_700_000_010L, first.getObject(1, OffsetDateTime.class).toEpochSecond());
            expect("timestamptz", first.getMetaData().getColumnTypeName(1));
        }
        query(connection, "{u3,u5}", "select array_agg(key order by key) from users where age = any(?)", (Object) new long[] {3, 5});
        query(connection, "3.750 00ff", "select ? * age, encode(?, 'hex') from users where key = 'u3'", new BigDecimal("1.250"), new byte[] {0, -1});
        connection.setAutoCommit(false);
        try (Statement statement = connection.createStatement()) {
            statement.setFetchSize(7);
            expect(60, rows(statement.executeQuery("select offset from \"shop.page-views\""), "offset").size());
        }
        connection.commit();
    }

    static List<String> rows(ResultSet found, String... columns) throws SQLException {
        List<String> rows = new ArrayList<>();
        while (found.next()) {
            StringJoiner row = new StringJoiner(" ");
            for (String column : columns) {
                row.add(String.valueOf(found.getObject(column)));
            }
            rows.add(row.toString());
        }
        return rows;
    }

    static void check(Object expected, Callable<Object> call) {
        Object found;
        try {
            found = call.call();
        } catch (Exception error) {
            found = error;
        }
        expect(expected, found);
    }

    static void expect(Object expected, Object found) {
        checks++;
        if (!expected.equals(found)) {
            failed++;
            System.err.println("check " + checks + ": expected " + expected + ", found " + found);
        }
    }
}
