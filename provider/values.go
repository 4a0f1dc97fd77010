// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// values are the attributes of an object by name. The framework's structs can't hold generated attributes.
// The accessors return the zero value for an attribute that is null or unknown.
type values map[string]attr.Value

// valuesOf reads a configuration, a plan or a state. It returns nil if there is none.
func valuesOf(ctx context.Context, from interface {
	Get(context.Context, any) diag.Diagnostics
}, diags *diag.Diagnostics) values {
	var object types.Object
	if diags.Append(from.Get(ctx, &object)...); object.IsNull() {
		return nil
	}
	return object.Attributes()
}

// save writes the values into a plan or a state.
func (v values) save(ctx context.Context, to interface {
	SetAttribute(context.Context, path.Path, any) diag.Diagnostics
}, diags *diag.Diagnostics) {
	for name, value := range v {
		diags.Append(to.SetAttribute(ctx, path.Root(name), value)...)
	}
}

func (v values) text(name string) string { return v[name].(types.String).ValueString() }
func (v values) is(name string) bool     { return v[name].(types.Bool).ValueBool() }
func (v values) number(name string) int  { return int(v[name].(types.Int64).ValueInt64()) }

func (v values) texts(name string) []string { return textsOf(v[name].(types.List)) }

func textsOf(list types.List) (texts []string) {
	for _, e := range list.Elements() {
		texts = append(texts, e.(types.String).ValueString())
	}
	return texts
}

// known reports whether a value and all its parts are known.
func known(v attr.Value) bool {
	raw, err := v.ToTerraformValue(context.Background())
	return err == nil && raw.IsFullyKnown()
}

// textValue returns null for an empty text.
func textValue(text string) types.String {
	if text == "" {
		return types.StringNull()
	}
	return types.StringValue(text)
}

// listValue returns null for an empty list.
func listValue(texts []string) types.List {
	if len(texts) == 0 {
		return types.ListNull(types.StringType)
	}
	elements := make([]attr.Value, len(texts))
	for i, text := range texts {
		elements[i] = types.StringValue(text)
	}
	return types.ListValueMust(types.StringType, elements)
}
