/* test_lib_json.c - JSON text and values: what goes out comes back. */
#include "machine.h"

static void numbers_round_trip(void **state)
{
    (void)state;
    machine_test(
        "local json = dozor.json\n"
        "local function text(v, expected) eq(json.encode(v), expected) eq(json.decode(expected), v) end\n"
        "text(1766020516123456, '1766020516123456') text(2 ^ 53 - 1, '9007199254740991')\n"
        "text(-2 ^ 63, '-9223372036854775808') text(0, '0') text(-7, '-7') eq(json.encode(-1 / math.huge), "
        "'-0') "
        "text(0.1, '0.1')\n"
        "text(-0.25, '-0.25') text(1.005, '1.005') text(123456.789, '123456.789') text(1e300, '1e+300')\n"
        "text(1 / 3, '0.3333333333333333') text(0.1 + 0.2, '0.30000000000000004')\n"
        "text(5e-324, '4.94065645841247e-324') text(2 ^ 70, '1.1805916207174113e+21')\n"
        "for i = 1, 20000 do\n"
        "  local v = (math.random() - 0.5) * 10 ^ math.random(-30, 30)\n"
        "  if i % 2 == 0 then v = math.floor(v * 1000) / 1000 end\n"
        "  eq(json.decode(json.encode(v)), v)\n"
        "end\n"
        "eq(json.encode { 0 / 0, math.huge, 5LL, 18446744073709551615ULL }, "
        "'[null,null,\"5\",\"18446744073709551615\"]')\n");
}

static void valid_strings_round_trip(void **state)
{
    (void)state;
    machine_test(
        "local json = dozor.json\n"
        "for i = 0, 127 do local s = 'a' .. string.char(i) .. 'b' eq(json.decode(json.encode(s)), s) end\n"
        "eq(json.encode 'a/b\\n\\1\"\\\\', '\"a/b\\\\n\\\\u0001\\\\\"\\\\\\\\\"')\n"
        "eq(json.decode '\"\\\\u00e9\\\\u20ac\\\\ud83d\\\\ude00\\\\/\"', "
        "'\\195\\169\\226\\130\\172\\240\\159\\152\\128/')\n"
        "eq(json.decode '\"\\\\ud800x\"', '\\239\\191\\189x')\n");
}

static void null_and_empty_lists_round_trip_through_messages(void **state)
{
    (void)state;
    machine_test(
        "local json = dozor.json\n"
        "local echo = dozor.spawn { init = function() return 0 end, handle_call = function(m) return m end "
        "}\n"
        "local function all(text)\n"
        "  for i = 1, 40 do\n" /* the short ways of messages are learnt */
        "    eq(json.encode(dozor.call(echo, json.decode(text))), text)\n"
        "    dozor.send(dozor.self(), json.decode(text)) eq(json.encode(dozor.receive()), text)\n"
        "  end\n"
        "end\n"
        "all '[]' all '{}' all 'null' all '{\"items\":[]}' all '{\"phone\":null}' all '[[],{},null,[[]]]'\n"
        "local list = json.decode '[1]' table.remove(list) eq(json.encode(list), '[]')\n"
        "eq(json.encode { a = json.empty_array }, '{\"a\":[]}') eq(json.encode(json.list()), '[]')\n"
        "eq(json.decode('null'), json.null) eq(json.null == nil, false)\n");
}

static void tables_become_lists_or_objects(void **state)
{
    (void)state;
    machine_test(
        "local json = dozor.json\n"
        "eq(json.encode { 1, nil, 3 }, '[1,null,3]') eq(json.encode { [1000] = 1 }, '{\"1000\":1}')\n"
        "eq(json.encode { [true] = 1 }, '{\"true\":1}') eq(json.encode { [1.5] = 1 }, '{\"1.5\":1}')\n"
        "eq(json.decode ' { \"a\" : [ 1 , { \"b\" : true } ] } ', { a = { 1, { b = true } } })\n");
}

static void unencodable_value_is_named_in_the_error(void **state)
{
    (void)state;
    machine_test(
        "local json = dozor.json\n"
        "local function bad(v, message) eq(fails('bad_argument', json.encode, v).message, message) end\n"
        "bad({ a = { 1, print } }, 'value.a[2]: a function cannot be encoded as JSON')\n"
        "local t = { list = {} } t.list[1] = t\n"
        "bad(t, 'value.list[1]: a table that contains itself cannot be encoded as JSON')\n"
        "bad({ name = 'a\\197' }, 'value.name: a string that is not valid UTF-8 cannot be encoded as JSON')\n"
        "for i = 128, 255 do fails('bad_argument', json.encode, { ['a' .. string.char(i) .. 'b'] = 1 }) end\n"
        "bad({ [{}] = 1 }, 'value[a table]: a table cannot be used as a key')\n"
        "local deep = {} for i = 1, 2000 do deep = { deep } end fails('bad_argument', json.encode, deep)\n"
        "local long = ('x'):rep(2^25 + 1)\n"
        "bad({ long, long, 1 }, 'value[2]: the value is larger than 64 MiB')\n");
}

static void invalid_json_is_reported_with_its_position(void **state)
{
    (void)state;
    machine_test("local function bad(text, place)\n"
                 "  local message = fails('bad_argument', dozor.json.decode, text).message\n"
                 "  assert(message:find(place, 1, true), message)\n"
                 "end\n"
                 "bad('', 'line 1, column 1 (end of input): expected a value')\n"
                 "bad('{\"a\":1\\n \"b\":2}', \"line 2, column 2: expected ',' or '}'\")\n"
                 "bad('{\"a\" 1}', \"column 6: expected ':'\")\n"
                 "bad('[1,]', 'column 4') bad('[01]', 'column 3') bad('1 2', 'unexpected text after the "
                 "value') bad('tru', 'a "
                 "value')\n"
                 "bad('\"a\\nb\"', 'column 3') bad('\"abc', '(end of input): unterminated string') "
                 "bad('{a:1}', 'a quoted key')\n"
                 "bad('\"\\\\x\"', 'invalid escape sequence') bad('[1.]', 'a digit') bad('-', 'a digit') "
                 "bad('NaN', 'a value')\n"
                 "bad(('['):rep(100000), '60 levels')\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbers_round_trip),
        cmocka_unit_test(valid_strings_round_trip),
        cmocka_unit_test(null_and_empty_lists_round_trip_through_messages),
        cmocka_unit_test(tables_become_lists_or_objects),
        cmocka_unit_test(unencodable_value_is_named_in_the_error),
        cmocka_unit_test(invalid_json_is_reported_with_its_position),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
